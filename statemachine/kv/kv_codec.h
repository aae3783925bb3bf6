// Programs include the header below by this name.
#pragma once

#include "services/kv/kv_codec.h"
