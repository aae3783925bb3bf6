#include <gtest/gtest.h>

#include <cstring>
#include <memory>
#include <string>
#include <vector>

#include "proxy/features/administration/local_commands.h"
#include "proxy/protocol/commands/command_table.h"
#include "proxy/protocol/commands/reply.h"
#include "proxy/protocol/commands/request_builder.h"
#include "proxy/protocol/commands/transaction.h"
#include "proxy/protocol/resp/byte_chain.h"
#include "proxy/protocol/resp/resp_writer.h"
#include "services/lua/sha1.h"

namespace annulus::proxy {
namespace {

using redis::NativeShape;
using statemachine::CommandStatus;

std::string text_of(const ByteChain& chain) {
  std::string text(chain.bytes(), '\0');
  chain.copy_to(text.data());
  return text;
}

TEST(CommandTable, FindsEveryCommandInAnyCase) {
  for (const CommandInfo* row : all_commands()) {
    const CommandInfo& command = *row;
    std::string upper(command.name);
    for (char& c : upper) c = c >= 'a' && c <= 'z' ? static_cast<char>(c - 32) : c;
    if (command.is_subcommand()) {
      EXPECT_EQ(find_command(upper), nullptr) << upper;
      const std::size_t bar = upper.find('|');
      const CommandInfo* container = find_command(upper.substr(0, bar));
      ASSERT_NE(container, nullptr);
      EXPECT_EQ(find_subcommand(*container, upper.substr(bar + 1)), &command);
    } else {
      EXPECT_EQ(find_command(command.name), &command);
      EXPECT_EQ(find_command(upper), &command);
      EXPECT_NE(find_command(upper + "X"), &command);
      EXPECT_NE(find_command(std::string_view(upper).substr(0, upper.size() - 1)), &command);
    }
  }
}

TEST(CommandTable, OnlyLettersAreFolded) {
  EXPECT_NE(find_command("bt.insert"), nullptr);
  EXPECT_EQ(find_command("bt\x0einsert"), nullptr);  // '.' without the bit that folds letters
  EXPECT_EQ(find_command(std::string("get\0", 4)), nullptr);
  EXPECT_EQ(find_command("\xc7\xc5\xd4"), nullptr);  // "GET" with the top bits set
  EXPECT_EQ(find_command(""), nullptr);
  EXPECT_EQ(find_command(std::string(17, 'a')), nullptr);
}

TEST(ByteChain, KeepsBytesInOrderAcrossChunks) {
  ChunkPool pool(64);
  ByteChain chain;
  std::string expected;
  for (int i = 0; i < 500; ++i) {
    const std::string part = std::to_string(i) + ",";
    if (i % 2 == 0) {
      ASSERT_TRUE(chain.append(pool, part));
    } else {
      char* to = chain.reserve(pool, 100);
      std::memcpy(to, part.data(), part.size());
      chain.commit(static_cast<std::uint32_t>(part.size()));
    }
    expected += part;
  }
  EXPECT_EQ(text_of(chain), expected);
  ByteChain other;
  ASSERT_TRUE(other.append(pool, std::string(5'000, 'x')));
  ASSERT_TRUE(chain.take(pool, other));
  EXPECT_TRUE(other.empty());
  ASSERT_TRUE(other.append(pool, "short"));
  ASSERT_TRUE(chain.take(pool, other));
  expected += std::string(5'000, 'x') + "short";
  for (const std::size_t step : {std::size_t{1}, std::size_t{2'031}, std::size_t{3'000}}) {
    chain.consume(pool, step);
    expected.erase(0, step);
    ASSERT_EQ(text_of(chain), expected);
  }
  chain.clear(pool);
  EXPECT_EQ(pool.available(), pool.count());
}

TEST(ByteChain, RefusesWhenThePoolIsEmptyAndGivesEverythingBack) {
  ChunkPool pool(2);
  ByteChain chain;
  EXPECT_FALSE(chain.append(pool, std::string(3 * Chunk::kBytes, 'x')));
  EXPECT_EQ(chain.bytes(), 2 * Chunk::kBytes);
  chain.clear(pool);
  EXPECT_EQ(pool.available(), 2u);
  EXPECT_NE(chain.reserve(pool, 10), nullptr);  // reserved and never written
  chain.clear(pool);
  EXPECT_EQ(pool.available(), 2u);
}

TEST(RespWriter, SpeaksBothProtocols) {
  ChunkPool pool(64);
  const auto written = [&pool](bool resp3, const auto& write) {
    ByteChain chain;
    RespWriter writer(chain, pool, resp3);
    write(writer);
    const std::string text = text_of(chain);
    chain.clear(pool);
    return text;
  };
  const auto all = [](RespWriter& writer) {
    writer.ok();
    writer.error("ERR a\r\nb\n");
    writer.integer(-9223372036854775807 - 1);
    writer.bulk("");
    writer.null();
    writer.map(1);
    writer.set(2);
    writer.verbatim("t");
  };
  EXPECT_EQ(written(false, all),
            "+OK\r\n-ERR a  b \r\n:-9223372036854775808\r\n$0\r\n\r\n$-1\r\n*2\r\n*2\r\n"
            "$1\r\nt\r\n");
  EXPECT_EQ(written(true, all),
            "+OK\r\n-ERR a  b \r\n:-9223372036854775808\r\n$0\r\n\r\n_\r\n%1\r\n~2\r\n"
            "=5\r\ntxt:t\r\n");
  for (const std::size_t size : {1'535, 1'536, 1'537, 2'032, 49'152}) {
    const std::string value(size, 'v');
    EXPECT_EQ(written(false, [&](RespWriter& writer) { writer.bulk(value); }),
              "$" + std::to_string(size) + "\r\n" + value + "\r\n");
  }
}

/// Prepares commands, and keeps what the last one became.
class Preparer {
 public:
  std::string prepare(const std::vector<std::string>& words) {
    words_ = words;
    views_.assign(words_.begin(), words_.end());
    const CommandInfo* command = redis::find_command(views_);
    const std::string error(builder->prepare(*command, views_));
    if (error.empty()) {
      body.assign(builder->request().body_bytes(), '\0');
      builder->request().encode(std::as_writable_bytes(std::span{body}));
    }
    return error;
  }
  consensus::ClusterClock time;
  std::unique_ptr<RequestBuilder> builder =
      std::make_unique<RequestBuilder>(ServiceIds{.kv = 1, .btree = 2}, time);
  std::string body;

 private:
  std::vector<std::string> words_;
  std::vector<std::string_view> views_;
};

TEST(Request, EncodesTheCommandsOfBothServices) {
  Preparer p;
  EXPECT_EQ(p.prepare({"GET", "k"}), "");
  EXPECT_EQ(p.builder->request().service(), 1);
  EXPECT_EQ(p.builder->request().flags(), statemachine::kReadOnly);
  EXPECT_EQ(p.builder->request().shape(), native_shape(NativeShape::kBulk));
  EXPECT_EQ(p.body.substr(8), "k");
  EXPECT_EQ(p.prepare({"SET", "k", "value", "nx", "GET"}), "");
  EXPECT_EQ(p.builder->request().flags(), 0);
  EXPECT_EQ(p.builder->request().shape(), native_shape(NativeShape::kOldValue));
  EXPECT_EQ(p.body.substr(8), "kvalue");
  EXPECT_EQ(p.prepare({"BT.INSERT", "18446744073709551615", "v"}), "");
  EXPECT_EQ(p.builder->request().service(), 2);
  EXPECT_EQ(p.prepare({"BT.RANGE", "-", "+", "LIMIT", "3"}), "");
  EXPECT_EQ(p.builder->request().flags(), statemachine::kReadOnly);
  EXPECT_EQ(p.builder->request().shape(), ReplyShape::kBtreeRange);
}

TEST(Request, RefusesWhatTheServicesCannotTake) {
  Preparer p;
  const std::string longest_key(1'024, 'k');
  const std::string longest_value(16'777'216, 'v');
  EXPECT_EQ(p.prepare({"SET", longest_key, longest_value}), "");
  EXPECT_EQ(p.prepare({"SET", longest_key + "k", "v"}),
            "ERR key is too long: 1025 bytes, at most 1024");
  p.builder->set_database(1);
  EXPECT_EQ(p.prepare({"MSET", "a", "1", longest_key.substr(7), "2"}),
            "ERR key is too long: 1017 bytes, at most 1016 outside database 0");
  EXPECT_EQ(p.prepare({"APPEND", "k", longest_value + "v"}),
            "ERR value is too large: 16777217 bytes, at most 16777216; keep it in several keys");
  EXPECT_EQ(p.prepare({"SETRANGE", "k", "16777216", "v"}),
            "ERR value is too large: 16777217 bytes, at most 16777216; keep it in several keys");
  EXPECT_EQ(p.prepare({"BT.INSERT", "1", std::string(1'025, 'v')}),
            "ERR value is too large: 1025 bytes, at most 1024; keep it in several keys");
  EXPECT_EQ(p.prepare({"BT.INSERT", "-1", "v"}), "ERR value is not an integer or out of range");
  EXPECT_EQ(p.prepare({"SETEX", "k", "9223372036854776", "v"}),
            "ERR invalid expire time in 'setex' command");
  EXPECT_EQ(p.prepare({"SET", "k", "v", "NX", "XX"}), "ERR syntax error");
  EXPECT_EQ(p.prepare({"DECRBY", "k", "-9223372036854775808"}), "ERR decrement would overflow");
}

TEST(Request, TellsWhatIsMissingHereFromWhatRedisRefusesToo) {
  Preparer p;
  const std::vector<std::vector<std::string>> missing = {{"SET", "k", std::string(16'777'217, 'v')},
                                                         {"SETRANGE", "k", "16777216", "v"},
                                                         {"INCR", std::string(1'025, 'k')},
                                                         {"MGET", "a", std::string(1'025, 'k')},
                                                         {"DEL", std::string(1'025, 'k')}};
  for (const auto& words : missing) {
    EXPECT_NE(p.prepare(words), "") << words[0];
    EXPECT_TRUE(p.builder->unsupported()) << words[0];
  }
  const std::vector<std::vector<std::string>> wrong = {{"SET", "k", "v", "EX", "0"},
                                                       {"SET", "k", "v", "FOO"},
                                                       {"INCRBY", "k", "x"},
                                                       {"MSET", "a", "1", "b"},
                                                       {"GETRANGE", "k", "0", "x"}};
  for (const auto& words : wrong) {
    EXPECT_NE(p.prepare(words), "") << words[0];
    EXPECT_FALSE(p.builder->unsupported()) << words[0];
  }
}

TEST(Request, SendsAScriptWithDeclaredKeysAsItsTextOnceThatIsKnown) {
  Preparer p;
  const auto sent_as = [&p](const std::vector<std::string>& words) {
    EXPECT_EQ(p.prepare(words), "");
    return redis::ParsedBody(statemachine::kv::as_bytes(p.body)).command().name;
  };
  const std::string script = "#!lua flags=declared-keys\nreturn 1";
  const std::string digest(redis::lua::sha1(script).text());
  EXPECT_EQ(sent_as({"EVALSHA", digest, "1", "k"}), "evalsha");
  EXPECT_EQ(sent_as({"EVAL", script, "1", "k"}), "eval");
  EXPECT_EQ(sent_as({"EVAL", script, "1", "k"}), "eval_keys");
  EXPECT_EQ(sent_as({"EVALSHA", digest, "1", "k"}), "eval_keys");
  EXPECT_NE(p.body.find(script), std::string::npos);
  EXPECT_EQ(sent_as({"EVALSHA_RO", digest, "1", "k"}), "eval_keys_ro");
  EXPECT_EQ(p.builder->request().flags(), statemachine::kReadOnly);
  sent_as({"SCRIPT", "FLUSH"});
  EXPECT_EQ(sent_as({"EVALSHA", digest, "1", "k"}), "evalsha");
  for (const std::string other : {"return 1", "#!lua flags=declared-keys,allow-oom\nreturn 1"}) {
    sent_as({"SCRIPT", "LOAD", other});
    EXPECT_EQ(sent_as({"EVAL", other, "1", "k"}), "eval");
  }
}

TEST(Request, RefusesAnExpiryTimeThatCannotBeStored) {
  Preparer p;
  EXPECT_EQ(p.prepare({"PEXPIREAT", "k", "72057594037927935"}), "");
  for (const std::vector<std::string>& words :
       std::vector<std::vector<std::string>>{{"PEXPIREAT", "k", "72057594037927936"},
                                             {"EXPIREAT", "k", "99999999999999"},
                                             {"EXPIRE", "k", "99999999999999"},
                                             {"SET", "k", "v", "EXAT", "99999999999999"},
                                             {"SETEX", "k", "99999999999999", "v"},
                                             {"GETEX", "k", "EX", "99999999999999"}}) {
    EXPECT_EQ(p.prepare(words).substr(0, 24), "ERR invalid expire time:") << words[0];
    EXPECT_TRUE(p.builder->unsupported());
  }
}

std::string rendered(NativeShape shape, CommandStatus status, const std::string& reply) {
  ChunkPool pool(64);
  ByteChain chain;
  RespWriter writer(chain, pool, false);
  render_reply(native_shape(shape), status, std::as_bytes(std::span{reply}), writer);
  return text_of(chain);
}

TEST(Reply, StatusesBecomeRedisReplies) {
  EXPECT_EQ(rendered(NativeShape::kOk, CommandStatus::kOk, ""), "+OK\r\n");
  EXPECT_EQ(rendered(NativeShape::kOkOrNull, CommandStatus::kRefused, ""), "$-1\r\n");
  EXPECT_EQ(rendered(NativeShape::kOneOrZero, CommandStatus::kNotFound, ""), ":0\r\n");
  EXPECT_EQ(rendered(NativeShape::kBulk, CommandStatus::kNotFound, ""), "$-1\r\n");
  EXPECT_EQ(rendered(NativeShape::kBulk, CommandStatus::kOk, "v"), "$1\r\nv\r\n");
  EXPECT_EQ(rendered(NativeShape::kOldValue, CommandStatus::kRefused, "\1old"), "$3\r\nold\r\n");
  EXPECT_EQ(rendered(NativeShape::kOldValue, CommandStatus::kOk, std::string(1, '\0')), "$-1\r\n");
  EXPECT_EQ(rendered(NativeShape::kIncrement, CommandStatus::kNotFound, ""), "$-1\r\n");
  EXPECT_EQ(rendered(NativeShape::kIncrement, CommandStatus::kRefused, "\2"),
            "-ERR increment or decrement would overflow\r\n");
  EXPECT_EQ(rendered(NativeShape::kOk, CommandStatus::kOutcomeUnknown, "").substr(0, 20),
            "-ERR outcome unknown");
}

TEST(Wait, CountsTheAcceptorsOfAMajorityButOne) {
  ChunkPool pool(64);
  SharedState shared{};
  ThreadState state(shared);
  PerThread<ConnectionTable> tables;
  ConnectionTable connections(state, tables);
  const PerThread<Tracking> tracking;
  const PerThread<ClientPause> client_pauses;
  LocalCommands local(state, connections, tracking, client_pauses);
  Connection connection;
  const std::vector<std::string_view> words = {"WAIT", "2", "0"};
  const char* const wanted[] = {":0\r\n", ":0\r\n", ":1\r\n", ":1\r\n", ":2\r\n", ":2\r\n"};
  for (std::uint32_t acceptors = 0; acceptors < std::size(wanted); ++acceptors) {
    ByteChain chain;
    RespWriter writer(chain, pool, false);
    state.acceptors = acceptors;
    local.execute(*find_command("wait"), words, connection, 0, writer);
    EXPECT_EQ(text_of(chain), wanted[acceptors]) << acceptors;
  }
}

class Echo final : public LocalExecutor {
 public:
  void execute(std::span<const std::string_view> arguments, RespWriter& writer) override {
    writer.bulk(arguments.back());
  }
};

TEST(Transaction, IsOneAtomicCommandAndOneArray) {
  ChunkPool pool(64);
  Preparer p;
  Transaction transaction;
  std::vector<std::byte> scratch(65'536);
  transaction.begin();
  p.prepare({"SET", "k", "v"});
  ASSERT_TRUE(transaction.add(pool, p.builder->request(), scratch, 1'000));
  const std::string_view echo[] = {"ECHO", "between"};
  ASSERT_TRUE(transaction.add_local(pool, echo));
  p.prepare({"GET", "k"});
  ASSERT_TRUE(transaction.add(pool, p.builder->request(), scratch, 1'000));
  EXPECT_EQ(transaction.flags(), 0);
  std::string body(transaction.body_bytes(), '\0');
  transaction.encode(std::as_writable_bytes(std::span{body}));
  EXPECT_EQ(body.size(), 8 + (8 + 16) + (8 + 16));
  EXPECT_EQ(body[0], static_cast<char>(statemachine::SystemCommand::kAtomic));
  EXPECT_EQ(body[4], 2);
  EXPECT_EQ(body[8], 1);    // service
  EXPECT_EQ(body[12], 10);  // bytes of the first body, without padding

  std::string reply;
  for (const std::string& value : {std::string(), std::string("v")}) {
    statemachine::ReplyEntry entry{};
    entry.bytes = static_cast<std::uint32_t>(value.size());
    reply.append(reinterpret_cast<const char*>(&entry), sizeof(entry));
    reply += value;
    reply.resize((reply.size() + 7) / 8 * 8);
  }
  ByteChain notes = transaction.take_notes();
  const std::string flat = text_of(notes);
  ByteChain out;
  RespWriter writer(out, pool, false);
  Echo local;
  render_transaction(flat, CommandStatus::kOk, std::as_bytes(std::span{reply}), local, writer);
  EXPECT_EQ(text_of(out), "*3\r\n+OK\r\n$7\r\nbetween\r\n$1\r\nv\r\n");
  notes.clear(pool);
  out.clear(pool);
  transaction.clear(pool);
  EXPECT_EQ(pool.available(), pool.count());
}

TEST(Request, FlushAllIsOneAtomicCommandOfBothServices) {
  Preparer p;
  EXPECT_EQ(p.prepare({"FLUSHALL", "ASYNC"}), "");
  EXPECT_EQ(p.builder->request().service(), statemachine::kSystemService);
  EXPECT_EQ(p.builder->request().flags(), 0);
  std::vector<statemachine::AtomicCommand> parts(4);
  std::uint32_t count = 0;
  ASSERT_TRUE(statemachine::parse_atomic(std::as_bytes(std::span{p.body}), parts, count));
  ASSERT_EQ(count, 2u);
  EXPECT_EQ(parts[0].service, 1);
  EXPECT_EQ(parts[0].body[0], static_cast<std::byte>(statemachine::kv::KvOp::kClear));
  EXPECT_EQ(parts[1].service, 2);
  EXPECT_EQ(parts[1].body[0], static_cast<std::byte>(statemachine::btree::BtreeOp::kClear));

  EXPECT_EQ(p.prepare({"FLUSHDB"}), "");
  EXPECT_EQ(p.builder->request().service(), 1);
  p.builder = std::make_unique<RequestBuilder>(ServiceIds{.kv = 1}, p.time);
  EXPECT_EQ(p.prepare({"FLUSHALL"}), "");
  EXPECT_EQ(p.builder->request().service(), 1);
}

TEST(Transaction, TakesThePartsOfFlushAllAndAnswersItOnce) {
  ChunkPool pool(64);
  Preparer p;
  Transaction transaction;
  std::vector<std::byte> scratch(65'536);
  for (const std::vector<std::string>& words :
       {std::vector<std::string>{"FLUSHALL"}, {"BT.COUNT", "0", "9"}, {"FLUSHALL"}}) {
    p.prepare(words);
    ASSERT_TRUE(transaction.add(pool, p.builder->request(), scratch, 1'000));
  }
  std::string body(transaction.body_bytes(), '\0');
  transaction.encode(std::as_writable_bytes(std::span{body}));
  std::vector<statemachine::AtomicCommand> parts(8);
  std::uint32_t count = 0;
  ASSERT_TRUE(statemachine::parse_atomic(std::as_bytes(std::span{body}), parts, count));
  ASSERT_EQ(count, 5u);
  EXPECT_EQ(parts[2].body[0], static_cast<std::byte>(statemachine::btree::BtreeOp::kCount));

  // The second part of the last one fails.
  std::string reply;
  for (std::uint16_t part = 0; part < 5; ++part) {
    statemachine::ReplyEntry entry{};
    entry.status =
        static_cast<std::uint16_t>(part == 4 ? CommandStatus::kNoSpace : CommandStatus::kOk);
    entry.bytes = part == 2 ? 8 : 0;
    reply.append(reinterpret_cast<const char*>(&entry), sizeof(entry));
    if (part == 2) reply += std::string("\x07\0\0\0\0\0\0\0", 8);
  }
  ByteChain notes = transaction.take_notes();
  const std::string flat = text_of(notes);
  ByteChain out;
  RespWriter writer(out, pool, false);
  Echo local;
  render_transaction(flat, CommandStatus::kOk, std::as_bytes(std::span{reply}), local, writer);
  const std::string wanted = "*3\r\n+OK\r\n:7\r\n-";
  EXPECT_EQ(text_of(out).substr(0, wanted.size()), wanted);
  notes.clear(pool);
  out.clear(pool);
  transaction.clear(pool);
}

TEST(Transaction, OfReadsIsARead) {
  ChunkPool pool(64);
  Preparer p;
  Transaction transaction;
  std::vector<std::byte> scratch(65'536);
  p.prepare({"GET", "k"});
  ASSERT_TRUE(transaction.add(pool, p.builder->request(), scratch, 1'000));
  EXPECT_EQ(transaction.flags(), statemachine::kReadOnly);
  p.prepare({"DEL", "k"});
  ASSERT_TRUE(transaction.add(pool, p.builder->request(), scratch, 1'000));
  EXPECT_EQ(transaction.flags(), 0);
  transaction.clear(pool);
}

TEST(Transaction, IsBounded) {
  ChunkPool pool(4'096);
  Preparer p;
  Transaction transaction;
  std::vector<std::byte> scratch(65'536);
  p.prepare({"SET", "k", std::string(1'000, 'v')});
  std::uint32_t added = 0;
  while (transaction.add(pool, p.builder->request(), scratch, 10'000)) ++added;
  EXPECT_EQ(added, 9u);
  EXPECT_LE(transaction.body_bytes(), 10'000u);
  const std::string_view large[] = {"ECHO", std::string_view(p.body)};
  std::uint32_t local = 0;
  while (transaction.add_local(pool, large)) ++local;
  EXPECT_GT(local, 10u);
  EXPECT_LT(local, 1'100u);
  transaction.clear(pool);
  p.prepare({"GET", "k"});
  for (added = 0; transaction.add(pool, p.builder->request(), scratch);) ++added;
  EXPECT_EQ(added, statemachine::kAtomicPartsMax);
  transaction.clear(pool);
  EXPECT_EQ(pool.available(), pool.count());
}

}  // namespace
}  // namespace annulus::proxy
