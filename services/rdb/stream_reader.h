// Reads the encodings of a stream, for read_value().
#pragma once

#include "services/rdb/format.h"
#include "services/rdb/input.h"
#include "services/rdb/value_sink.h"

namespace annulus::statemachine::kv::redis::rdb {

void read_stream(Encoding encoding, Input& input, ValueSink& sink);

}  // namespace annulus::statemachine::kv::redis::rdb
