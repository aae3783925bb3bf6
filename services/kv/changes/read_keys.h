// The names of the keys that a command has read. A script with kListsReads puts them before its
// reply, since only the replica knows them, and a proxy keeps them until a command is answered.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "services/kv/kv_key_space.h"

namespace annulus::statemachine::kv {

class ReadKeys {
 public:
  /// It bounds the note of a script, which is part of an answer that every replica keeps.
  static constexpr std::size_t kNoteBytesMax = 64U << 10U;

  bool empty() const { return names_.empty() && is_complete_; }
  bool is_complete() const { return is_complete_; }

  /// A name that is too long for a key is left out, because no write can change it.
  void add(std::string_view name, std::size_t bytes_max = SIZE_MAX) {
    if (name.size() > kKeyBytesMax) return;
    is_complete_ = is_complete_ && names_.size() + name.size() < bytes_max;
    const u16le length = static_cast<std::uint16_t>(name.size());
    if (is_complete_) names_.append(as_text(object_bytes(length))).append(name);
  }

  template <typename Visit>
  void for_each(const Visit& visit) const {
    for (std::string_view rest = names_; rest.size() >= sizeof(u16le);) {
      const auto length = decode_as<u16le>(as_bytes(rest.substr(0, sizeof(u16le))));
      const std::string_view name = rest.substr(sizeof(u16le), length);
      visit(name);
      rest.remove_prefix(sizeof(u16le) + name.size());
    }
  }

  std::string note() const {
    const NoteHead head{kMark, is_complete_, static_cast<std::uint32_t>(names_.size())};
    return std::string(as_text(object_bytes(head))).append(names_);
  }
  /// If a reply in RESP begins with a note(), this takes it off and adds its names.
  void take_note(Bytes& reply) {
    if (reply.size() < sizeof(NoteHead) || as_text(reply)[0] != kMark) return;
    const auto head = decode_as<NoteHead>(reply.first(sizeof(NoteHead)));
    const std::string_view names = as_text(reply).substr(sizeof(NoteHead), head.bytes);
    names_.append(names);
    is_complete_ = is_complete_ && head.is_complete != 0;
    reply = reply.subspan(sizeof(NoteHead) + names.size());
  }

 private:
  static constexpr char kMark = '?';  // No type of RESP begins with it.

  struct NoteHead {
    char mark;
    std::uint8_t is_complete;
    u32le bytes;
  };

  std::string names_;  // Each follows its length.
  bool is_complete_ = true;
};

}  // namespace annulus::statemachine::kv
