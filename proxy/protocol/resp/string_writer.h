// Appends RESP to a string, for what is written once and then sent to several clients, or later.
#pragma once

#include <initializer_list>
#include <string>
#include <string_view>

#include "services/redis/resp_encoder.h"

namespace annulus::proxy {

class StringWriter : public statemachine::kv::redis::RespEncoder<StringWriter> {
 public:
  StringWriter(std::string& text, bool resp3) : RespEncoder(resp3), text_(text) {}

  void raw(std::string_view bytes) { text_.append(bytes); }
  /// Writes a message for a subscriber.
  void message(std::initializer_list<std::string_view> words) {
    push(words.size());
    for (const std::string_view word : words) bulk(word);
  }

 private:
  std::string& text_;
};

}  // namespace annulus::proxy
