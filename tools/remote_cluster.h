// For programs that include it by this name.
#pragma once

#include "node/remote_cluster.h"
