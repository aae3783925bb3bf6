#include "tools/cli/follow/command_batch.h"

#include <memory>

#include "proxy/protocol/resp/resp_parser.h"
#include "services/kv/kv_key_space.h"
#include "tools/cli/demo/redis_link.h"
#include "tools/cli/migrate/rdb_file.h"

namespace annulus::tools {

void CommandBatch::add(const RedisPort::Words& words) {
  append_command(words, bytes_);
  end_.bytes = bytes_.size();
  ++end_.commands;
}

void CommandBatch::add_encoded(std::string_view command) {
  bytes_ += command;
  end_.bytes = bytes_.size();
  ++end_.commands;
}

void CommandBatch::select(std::uint64_t database) {
  if (database != end_.database) add({"SELECT", std::to_string(database)});
  end_.database = database;
}

void CommandBatch::add_flush_of_all_databases() {
  const std::uint64_t selected = end_.database;
  for (std::uint64_t database = 0; database < statemachine::kv::kDatabases; ++database) {
    select(database);
    add({"FLUSHDB"});
  }
  select(selected);
}

void CommandBatch::end_step(std::uint64_t offset) {
  end_.offset = offset;
  boundaries_.push_back(end_);
}

void CommandBatch::drop_steps() {
  const Boundary last = boundaries_.back();
  bytes_.erase(0, last.bytes);
  end_.bytes -= last.bytes;
  end_.commands -= last.commands;
  boundaries_.assign(1, {.offset = last.offset, .database = last.database});
}

std::string_view CommandBatch::encoded(const Boundary& from, const Boundary& to) const {
  return std::string_view(bytes_).substr(from.bytes, to.bytes - from.bytes);
}

std::string CommandBatch::describe(std::size_t command) const {
  proxy::RespParser parser;
  const auto words = std::make_unique<proxy::Arguments>();
  std::string_view rest = bytes_;
  for (std::size_t i = 0, used = 0; i <= command; ++i, rest.remove_prefix(used)) {
    if (parser.next(rest, *words, used) != proxy::ParseOutcome::kCommand) return "a long command";
  }
  return "the command " + rdb::quoted_name((*words)[0]) +
         (words->size() > 1 ? " on " + rdb::quoted_name((*words)[1]) : "");
}

}  // namespace annulus::tools
