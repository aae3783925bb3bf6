#include "services/lua/function_payloads.h"

#include <map>
#include <optional>
#include <set>

#include "services/lua/function_store.h"
#include "services/rdb/crc64.h"
#include "services/rdb/encoder.h"
#include "services/rdb/value_reader.h"
#include "services/redis/executor.h"

namespace annulus::statemachine::kv::redis::lua {
namespace {

/// The libraries of a payload, while they are checked. A method that returns false has replied with
/// an error.
class RestoredLibraries {
 public:
  explicit RestoredLibraries(Call& call) : call_(call), store_(call.keys()) {}

  bool read(std::string_view payload) {
    if (!store_.is_usable()) return refuse(FunctionStore::kUnusableError);
    if (!rdb::Payload(payload).has_valid_footer()) {
      return refuse("ERR DUMP payload version or checksum are wrong");
    }
    rdb::Input input(payload.substr(0, payload.size() - rdb::kPayloadFooterBytes));
    input.limit_expansion(rdb::kPayloadExpansionBytesMax);
    for (std::string code; input.remaining() != 0;) {
      const rdb::Opcode opcode{input.byte()};
      if (opcode == rdb::Opcode::kOldFunction) {
        return refuse("ERR Pre-GA function format not supported");
      }
      if (opcode != rdb::Opcode::kFunction) return refuse("ERR given type is not a function");
      input.string(code);
      if (!input.ok()) return refuse("ERR Failed loading library payload");
      if (!add(code)) return false;
    }
    return true;
  }

  bool fit_beside_stored(bool may_replace) {
    for (const auto& [name, library] : libraries_) {
      if (!may_replace && store_.code_of(name)) {
        return refuse("ERR Library " + name + " already exists");
      }
    }
    for (const auto& [name, library] : libraries_) {
      for (const auto& [lower_name, function] : library.functions.by_name) {
        if (libraries_.contains(store_.find_library_of(lower_name).value_or(name))) continue;
        return refuse("ERR Function " + function.name + " already exists");
      }
    }
    return true;
  }

  void store(bool removes_others) {
    if (removes_others) store_.clear();
    for (const auto& [name, library] : libraries_) store_.put(library);
  }

 private:
  bool refuse(std::string_view error) {
    call_.error(error);
    return false;
  }

  /// Reserving room after each library also bounds the memory of those that are kept here.
  bool add(std::string_view code) {
    if (instructions_ > Budgets{}.instructions) {
      return refuse("ERR FUNCTION RESTORE timeout: the first " + std::to_string(libraries_.size()) +
                    " libraries have used up its budget of " +
                    std::to_string(Budgets{}.instructions) +
                    " instructions; load them one at a time with FUNCTION LOAD");
    }
    const Library* const library = call_.executor().interpreter().load_library(code, call_.reply());
    if (library == nullptr) return false;
    if (libraries_.contains(library->name)) {
      return refuse("ERR Library '" + library->name + "' already exists");
    }
    for (const auto& [lower_name, function] : library->functions.by_name) {
      if (function_names_.insert(lower_name).second) continue;
      return refuse("ERR Function " + function.name + " already exists");
    }
    libraries_[library->name] = {library->text, library->name, library->functions, {}};
    instructions_ += library->instructions;
    weight_ += FunctionStore::weight_of(*library);
    return store_.reserve(call_, libraries_.size(), weight_);
  }

  Call& call_;
  FunctionStore store_;
  std::map<std::string, Library> libraries_;  // without their images
  std::set<std::string> function_names_;      // in lower case
  std::uint64_t weight_ = 0;
  std::uint64_t instructions_ = 0;
};

}  // namespace

void dump_functions(Call& call) {
  if (!call.executor().rules().has_redis_7_2()) return refuse_function_payload(call);
  FunctionStore store(call.keys());
  const std::uint64_t libraries = store.count_libraries();
  std::string payload;
  // A payload that ends early is too long for a reply, so the client gets an error.
  for (std::uint64_t rank = 0; rank < libraries && payload.size() <= kLongReplyBytesMax; ++rank) {
    payload += static_cast<char>(rdb::Opcode::kFunction);
    rdb::append_string(payload, store.code_of(store.name_at(rank)).value_or(""));
  }
  rdb::append_little_endian(payload, rdb::kWrittenVersion, 2);
  rdb::append_little_endian(payload, rdb::crc64(payload), rdb::kChecksumBytes);
  call.reply().bulk(payload);
}

void restore_functions(Call& call) {
  if (call.size() > 4) return call.error(function_arity_error(call[1]));
  const bool flushes = call.is(3, "flush");
  const bool replaces = call.is(3, "replace");
  if (call.size() == 4 && !flushes && !replaces && !call.is(3, "append")) {
    return call.error(
        "ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.");
  }
  RestoredLibraries libraries(call);
  if (!libraries.read(call[2]) || !(flushes || libraries.fit_beside_stored(replaces))) return;
  libraries.store(flushes);
  call.reply().ok();
}

void refuse_function_payload(Call& call) {
  call.error(
      "ERR libraries cannot be dumped or restored in the binary format of Redis; copy them with "
      "FUNCTION LIST WITHCODE and FUNCTION LOAD");
}

std::string function_arity_error(std::string_view subcommand) {
  return "ERR unknown subcommand or wrong number of arguments for '" + std::string(subcommand) +
         "'. Try FUNCTION HELP.";
}

}  // namespace annulus::statemachine::kv::redis::lua
