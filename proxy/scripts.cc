#include "proxy/scripts.h"

#include <algorithm>
#include <array>
#include <bit>
#include <utility>

#include "proxy/command_table.h"

namespace annulus::proxy {
namespace {

/// The scripts of redis-py, phpredis, django-redis, Laravel, Nextcloud and redlock, and of the page
/// on locks in Redis' manual, from which most others have theirs. Loops over KEYS are known for one
/// key. Strings in lower case are names of commands and options, which Redis takes in any case.
constexpr std::pair<std::string_view, KnownScript> kKnown[] = {
    {"if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) else return "
     "0 end",
     KnownScript::kDelete},
    {"if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end return 0",
     KnownScript::kDelete},
    {"local token = redis.call('get', KEYS[1]) if not token or token ~= ARGV[1] then return 0 end "
     "redis.call('del', KEYS[1]) return 1",
     KnownScript::kDelete},
    {"if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('pexpire', KEYS[1], ARGV[2]) "
     "else return 0 end",
     KnownScript::kExpire},
    {"if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('pexpire', KEYS[1], ARGV[2]) "
     "end return 0",
     KnownScript::kExpire},
    {"local token = redis.call('get', KEYS[1]) if not token or token ~= ARGV[1] then return 0 end "
     "redis.call('pexpire', KEYS[1], ARGV[2]) return 1",
     KnownScript::kExpire},
    {"if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('expire', KEYS[1], ARGV[2]) "
     "else return 0 end",
     KnownScript::kExpireSeconds},
    {"if redis.call('get', KEYS[1]) == ARGV[1] then redis.call('expire', KEYS[1], ARGV[2]) return "
     "1 else return 0 end",
     KnownScript::kExpireSeconds},
    {"local token = redis.call('get', KEYS[1]) if not token or token ~= ARGV[1] then return 0 end "
     "local expiration = redis.call('pttl', KEYS[1]) if not expiration then expiration = 0 end if "
     "expiration < 0 then return 0 end local newttl = ARGV[2] if ARGV[3] == '0' then newttl = "
     "ARGV[2] + expiration end redis.call('pexpire', KEYS[1], newttl) return 1",
     KnownScript::kExtend},
    {"if redis.call('get', KEYS[1]) == ARGV[1] then redis.call('set', KEYS[1], ARGV[2]) return 1 "
     "else return 0 end",
     KnownScript::kReplace},
    {"return redis.call('exists', KEYS[1]) < 1 and redis.call('setex', KEYS[1], ARGV[2], ARGV[1])",
     KnownScript::kAdd},
    {"for i, key in ipairs(KEYS) do if redis.call('exists', key) == 1 then return 0 end end for i, "
     "key in ipairs(KEYS) do redis.call('set', key, ARGV[1], 'px', ARGV[2]) end return #KEYS",
     KnownScript::kLock},
    {"for i, key in ipairs(KEYS) do if redis.call('get', key) ~= ARGV[1] then return 0 end end for "
     "i, key in ipairs(KEYS) do redis.call('set', key, ARGV[1], 'px', ARGV[2]) end return #KEYS",
     KnownScript::kExpire},
    {"local count = 0 for i, key in ipairs(KEYS) do if redis.call('get', key) == ARGV[1] then "
     "redis.pcall('del', key) count = count + 1 end end return count",
     KnownScript::kDelete},
    {"return redis.call('incrby', KEYS[1], ARGV[1])", KnownScript::kIncrement},
    {"local exists = redis.call('exists', KEYS[1]) if (exists == 1) then return "
     "redis.call('incrby', KEYS[1], ARGV[1]) else return false end",
     KnownScript::kIncrementPresent},
    {"if redis.call('exists', KEYS[1]) == 1 then return redis.call('decrby', KEYS[1], ARGV[1]) "
     "else return 'NEX' end",
     KnownScript::kDecrementPresent},
};

/// Removes white space and line comments from the front of Lua text. It stops at what may open a
/// block comment, which therefore matches no known script.
void skip_blanks(std::string_view& text) {
  for (;;) {
    text.remove_prefix(std::min(text.find_first_not_of(" \t\r\n"), text.size()));
    if (!text.starts_with("--") || text.starts_with("--[")) return;
    text.remove_prefix(std::min(text.find_first_of("\r\n"), text.size()));
  }
}

/// Removes and returns the next token, which is empty at the end of the text.
std::string_view take_token(std::string_view& text) {
  constexpr std::string_view kWord =
      "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_";
  skip_blanks(text);
  if (text.empty()) return {};
  std::size_t end = std::max<std::size_t>(text.find_first_not_of(kWord), 1);
  if (text[0] == '\'' || text[0] == '"') {
    end = std::min(text.find(text[0], 1), text.size()) + 1;
  } else if (text.starts_with("==") || text.starts_with("~=")) {
    end = 2;
  }
  const std::string_view token = text.substr(0, end);
  text.remove_prefix(token.size());
  return token;
}

bool same_token(std::string_view known, std::string_view token) {
  if (!known.starts_with('\'')) return token == known;
  const bool quoted = token.size() == known.size() && token.front() == token.back() &&
                      (token.front() == '\'' || token.front() == '"');
  if (!quoted) return false;
  const std::string_view content = known.substr(1, known.size() - 2);
  const std::string_view other = token.substr(1, token.size() - 2);
  return content[0] >= 'a' ? equals_ignoring_case(content, other) : content == other;
}

bool same_program(std::string_view known, std::string_view script) {
  // Lua allows a semicolon at the end of a statement. In known scripts, the next token tells where.
  constexpr std::string_view kAfterStatement[] = {"",      "end", "else", "return",
                                                  "local", "if",  "for"};
  std::string_view before = "then";
  for (;;) {
    const std::string_view wanted = take_token(known);
    std::string_view token = take_token(script);
    if (token == ";" && std::ranges::count(kAfterStatement, wanted) != 0 && before != "then" &&
        before != "else" && before != "do") {
      token = take_token(script);
    }
    if (!same_token(wanted, token)) return false;
    if (wanted.empty()) return true;
    before = wanted;
  }
}

/// One block of SHA-1.
void add_block(std::array<std::uint32_t, 5>& sum, const unsigned char* block) {
  std::array<std::uint32_t, 80> words;
  for (std::size_t i = 0; i < 16; ++i) {
    words[i] = std::uint32_t{block[4 * i]} << 24 | std::uint32_t{block[4 * i + 1]} << 16 |
               std::uint32_t{block[4 * i + 2]} << 8 | block[4 * i + 3];
  }
  for (std::size_t i = 16; i < 80; ++i) {
    words[i] = std::rotl(words[i - 3] ^ words[i - 8] ^ words[i - 14] ^ words[i - 16], 1);
  }
  auto [a, b, c, d, e] = sum;
  for (std::size_t i = 0; i < 80; ++i) {
    const std::uint32_t mixed = i < 20   ? ((b & c) | (~b & d)) + 0x5a827999
                                : i < 40 ? (b ^ c ^ d) + 0x6ed9eba1
                                : i < 60 ? ((b & c) | (b & d) | (c & d)) + 0x8f1bbcdc
                                         : (b ^ c ^ d) + 0xca62c1d6;
    const std::uint32_t next = std::rotl(a, 5) + mixed + e + words[i];
    e = d;
    d = c;
    c = std::rotl(b, 30);
    b = a;
    a = next;
  }
  sum = {sum[0] + a, sum[1] + b, sum[2] + c, sum[3] + d, sum[4] + e};
}

}  // namespace

std::string digest_of(std::string_view script) {
  std::array<std::uint32_t, 5> sum = {0x67452301, 0xefcdab89, 0x98badcfe, 0x10325476, 0xc3d2e1f0};
  std::string padded(script);
  padded += '\x80';
  while (padded.size() % 64 != 56) padded += '\0';
  const std::uint64_t bits = std::uint64_t{script.size()} * 8;
  for (int shift = 56; shift >= 0; shift -= 8) padded += static_cast<char>(bits >> shift);
  for (std::size_t at = 0; at < padded.size(); at += 64) {
    add_block(sum, reinterpret_cast<const unsigned char*>(padded.data() + at));
  }
  std::string digits;
  for (const std::uint32_t word : sum) {
    for (int shift = 28; shift >= 0; shift -= 4) digits += "0123456789abcdef"[word >> shift & 15];
  }
  return digits;
}

KnownScript Scripts::recognise(std::string_view script) {
  constexpr std::size_t kBytesMax = 2'000;
  if (script.size() > kBytesMax) return KnownScript::kUnknown;
  for (const auto& [text, known] : kKnown) {
    if (same_program(text, script)) return known;
  }
  return KnownScript::kUnknown;
}

std::string Scripts::load(std::string_view script) {
  const KnownScript known = recognise(script);
  if (known == KnownScript::kUnknown) return {};
  std::string digest = digest_of(script);
  if (find(digest) == KnownScript::kUnknown) {
    if (loaded_.size() == kLoadedMax) loaded_.erase(loaded_.begin());
    loaded_.push_back({digest, known});
  }
  return digest;
}

KnownScript Scripts::find(std::string_view digest) const {
  for (const Loaded& each : loaded_) {
    if (equals_ignoring_case(each.digest, digest)) return each.script;
  }
  return KnownScript::kUnknown;
}

}  // namespace annulus::proxy
