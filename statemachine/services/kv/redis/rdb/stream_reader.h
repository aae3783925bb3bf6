// Reads the encodings of a stream, for read_value().
#pragma once

#include "statemachine/services/kv/redis/rdb/format.h"
#include "statemachine/services/kv/redis/rdb/input.h"
#include "statemachine/services/kv/redis/rdb/value_sink.h"

namespace annulus::statemachine::kv::redis::rdb {

void read_stream(Encoding encoding, Input& input, ValueSink& sink);

}  // namespace annulus::statemachine::kv::redis::rdb
