// Programs include the header below by this name.
#pragma once

#include "services/btree/btree_codec.h"
