#include "proxy/scripts.h"

#include <algorithm>
#include <array>
#include <bit>
#include <utility>

#include "proxy/command_table.h"

namespace annulus::proxy {
namespace {

/// In lower case, without spaces and comments, and with single quotes: those of redis-py, phpredis,
/// django-redis, Laravel, Nextcloud and redlock, and the page on locks in Redis' manual, from which
/// most others have theirs. Loops over KEYS are known for one key.
constexpr std::pair<std::string_view, KnownScript> kKnown[] = {
    {"ifredis.call('get',keys[1])==argv[1]thenreturnredis.call('del',keys[1])elsereturn0end",
     KnownScript::kDelete},
    {"ifredis.call('get',keys[1])==argv[1]thenreturnredis.call('del',keys[1])endreturn0",
     KnownScript::kDelete},
    {"localtoken=redis.call('get',keys[1])ifnottokenortoken~=argv[1]thenreturn0end"
     "redis.call('del',keys[1])return1",
     KnownScript::kDelete},
    {"ifredis.call('get',keys[1])==argv[1]then"
     "returnredis.call('pexpire',keys[1],argv[2])elsereturn0end",
     KnownScript::kExpire},
    {"ifredis.call('get',keys[1])==argv[1]thenreturnredis.call('pexpire',keys[1],argv[2])end"
     "return0",
     KnownScript::kExpire},
    {"localtoken=redis.call('get',keys[1])ifnottokenortoken~=argv[1]thenreturn0end"
     "redis.call('pexpire',keys[1],argv[2])return1",
     KnownScript::kExpire},
    {"ifredis.call('get',keys[1])==argv[1]then"
     "returnredis.call('expire',keys[1],argv[2])elsereturn0end",
     KnownScript::kExpireSeconds},
    {"ifredis.call('get',keys[1])==argv[1]then"
     "redis.call('expire',keys[1],argv[2])return1elsereturn0end",
     KnownScript::kExpireSeconds},
    {"localtoken=redis.call('get',keys[1])ifnottokenortoken~=argv[1]thenreturn0end"
     "localexpiration=redis.call('pttl',keys[1])ifnotexpirationthenexpiration=0end"
     "ifexpiration<0thenreturn0endlocalnewttl=argv[2]ifargv[3]=='0'then"
     "newttl=argv[2]+expirationendredis.call('pexpire',keys[1],newttl)return1",
     KnownScript::kExtend},
    {"ifredis.call('get',keys[1])==argv[1]then"
     "redis.call('set',keys[1],argv[2])return1elsereturn0end",
     KnownScript::kReplace},
    {"returnredis.call('exists',keys[1])<1andredis.call('setex',keys[1],argv[2],argv[1])",
     KnownScript::kAdd},
    {"fori,keyinipairs(keys)doifredis.call('exists',key)==1thenreturn0endend"
     "fori,keyinipairs(keys)doredis.call('set',key,argv[1],'px',argv[2])endreturn#keys",
     KnownScript::kLock},
    {"fori,keyinipairs(keys)doifredis.call('get',key)~=argv[1]thenreturn0endend"
     "fori,keyinipairs(keys)doredis.call('set',key,argv[1],'px',argv[2])endreturn#keys",
     KnownScript::kExpire},
    {"localcount=0fori,keyinipairs(keys)doifredis.call('get',key)==argv[1]then"
     "redis.pcall('del',key)count=count+1endendreturncount",
     KnownScript::kDelete},
    {"returnredis.call('incrby',keys[1],argv[1])", KnownScript::kIncrement},
    {"localexists=redis.call('exists',keys[1])if(exists==1)then"
     "returnredis.call('incrby',keys[1],argv[1])elsereturnfalseend",
     KnownScript::kIncrementPresent},
    {"ifredis.call('exists',keys[1])==1then"
     "returnredis.call('decrby',keys[1],argv[1])elsereturn'nex'end",
     KnownScript::kDecrementPresent},
};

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
  std::string plain;
  for (std::size_t at = 0; at < script.size(); ++at) {
    const char c = script[at];
    if (script.substr(at, 2) == "--") {
      at = std::min(script.find('\n', at), script.size());
      continue;
    }
    if (c == ' ' || c == '\t' || c == '\r' || c == '\n' || c == ';') continue;
    plain += c == '"' ? '\'' : c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c;
  }
  for (const auto& [text, known] : kKnown) {
    if (plain == text) return known;
  }
  return KnownScript::kUnknown;
}

std::string Scripts::load(std::string_view script) {
  const KnownScript known = recognise(script);
  std::string digest = digest_of(script);
  if (known != KnownScript::kUnknown && find(digest) == KnownScript::kUnknown) {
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
