// The scripts by which Redis libraries lock and count. Lua is not run here; these are known by
// their text, and then by their digest, and each is one command.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace annulus::proxy {

/// What a script does to KEYS[1].
enum class KnownScript : std::uint8_t {
  kUnknown,
  // If it holds ARGV[1], and answers 1; or 0 if it does not:
  kDelete,
  kExpire,         // in ARGV[2] ms,
  kExpireSeconds,  // or s
  kExtend,         // in ARGV[2] ms; or, if ARGV[3] is 0, so much later than now. Without an end: 0
  kReplace,        // by ARGV[2], without an end
  // Otherwise:
  kLock,              // if it is absent: ARGV[1], for ARGV[2] ms. Answers 1 or 0
  kAdd,               // if it is absent: ARGV[1], for ARGV[2] s. Answers OK or null
  kIncrement,         // by ARGV[1]. Answers the sum,
  kIncrementPresent,  // or null if it is absent
  kDecrementPresent,  // the same, or NEX
};

constexpr std::string_view kUnsupportedScript =
    "ERR this server does not run Lua: it accepts only the exact scripts with which common client "
    "libraries lock and count, for one key; use MULTI with WATCH instead";

/// As EVALSHA names it: 40 digits.
std::string digest_of(std::string_view script);

class Scripts {
 public:
  /// A script is known only if it is the same Lua program, token for token. It may differ in white
  /// space, line comments, the kind of quotes, and the case of Redis command names.
  static KnownScript recognise(std::string_view script);
  /// Keeps it for EVALSHA, if it is known. Returns its digest, or "" if it is not known.
  std::string load(std::string_view script);
  KnownScript find(std::string_view digest) const;
  void forget_all() { loaded_.clear(); }

 private:
  struct Loaded {
    std::string digest;
    KnownScript script;
  };
  static constexpr std::size_t kLoadedMax = 64;  // texts differ in their spaces
  std::vector<Loaded> loaded_;
};

}  // namespace annulus::proxy
