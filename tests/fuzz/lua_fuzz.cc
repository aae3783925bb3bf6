// Scripts, and the decoders and the matcher that they call, read bytes from anyone. Two services
// must give the same reply, although only one of them has run other scripts before.
#include <array>
#include <string>

#include "services/kv/kv_key_space.h"
#include "services/kv_service/kv_service.h"
#include "services/redis/body.h"
#include "statemachine/service_harness.h"

namespace {

using namespace annulus::statemachine;

/// The input is split into the two arguments. The last entry stands for the input as a script.
constexpr auto kScripts = std::to_array<std::string_view>({
    "return cjson.encode(cjson.decode(ARGV[2]))",
    "return cmsgpack.pack(cmsgpack.unpack(ARGV[2]))",
    "return struct.pack(ARGV[1], struct.unpack(ARGV[1], ARGV[2]))",
    "return {ARGV[2]:find(ARGV[1])}",
    "return ARGV[2]:gsub(ARGV[1], ARGV[2])",
    "",
});

Answer run(kv::KvService& service, std::initializer_list<std::string_view> words) {
  static ServiceHarness harness;
  const kv::redis::Arguments arguments(words.begin(), words.size());
  std::string body(kv::redis::body_bytes(arguments), '\0');
  kv::redis::encode({}, arguments, std::as_writable_bytes(std::span{body}));
  return harness.run(service, body);
}

bool set_budgets(kv::KvService& service) {
  return run(service, {"SCRIPT", "BUDGET", "INSTRUCTIONS", "100000", "MEMORY", "2000000"}).bytes ==
         "+OK\r\n";
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  static kv::KvService first({.limit_bytes = 1 << 20});
  static kv::KvService second({.limit_bytes = 1 << 20});
  static const bool kHasBudgets = set_budgets(first) && set_budgets(second);
  CHECK(kHasBudgets);
  if (size < 2) return 0;
  const std::string_view input(reinterpret_cast<const char*>(data) + 2, size - 2);
  const std::string_view head = input.substr(0, data[1]);
  const std::string_view rest = input.substr(head.size());
  const std::string_view chosen = kScripts[data[0] % kScripts.size()];
  const std::string_view script = chosen.empty() ? input : chosen;
  run(second, {"EVAL_RO", kScripts[data[1] % kScripts.size()], "0", rest, head});
  CHECK(run(first, {"EVAL_RO", script, "0", head, rest}) ==
        run(second, {"EVAL_RO", script, "0", head, rest}));
  return 0;
}
