// A snapshot has the store of one instant, whatever happens to that afterwards.
#include "services/redis/snapshots/snapshots.h"

#include <map>
#include <thread>

#include "services/redis/acl/permissions.h"
#include "services/redis/redis_harness.h"
#include "services/redis/routing.h"
#include "services/redis/snapshots/chunk_queue.h"
#include "services/redis/snapshots/snapshot_protocol.h"

namespace annulus::statemachine::kv::redis {
namespace {

/// The expiry time and the payloads of each key, by its database and name.
using DumpedStore = std::map<std::pair<int, std::string>, std::vector<std::string>>;

class SnapshotTest : public testing::Test {
 protected:
  /// Sends a command as a read, and returns the strings and numbers of its reply.
  std::vector<std::string> read(const std::vector<std::string>& words) {
    const std::string body = redis_.body_of(words);
    CommandHeader header{};
    header.flags = kReadOnly;
    const Command command{&header, as_bytes(body)};
    std::array<Replies::Entry, 1> entry{};
    Replies replies(memory_, entry, 2U << 20U);
    replies.set_versions(consensus::kNewestLevel, 1);
    redis_.service().execute({&command, 1}, replies);
    EXPECT_EQ(entry[0].status, CommandStatus::kOk);
    std::string_view resp = as_text(replies.bytes(entry[0]));
    std::vector<std::string> values;
    while (const std::optional<RespItem> item = take_resp_item(resp)) {
      if (item->type != '*') values.emplace_back(item->text);
    }
    return values;
  }
  std::string begin() { return read({"DUMP.BEGIN"}).back(); }

  DumpedStore read_snapshot(const std::string& token) {
    DumpedStore store;
    for (int chunk = 0;;) {
      const std::vector<std::string> values = read({"DUMP.NEXT", token, std::to_string(chunk)});
      if (values[0] == kChunkPending) {
        std::this_thread::sleep_for(std::chrono::milliseconds(1));
        continue;
      }
      if (values[0] != kChunkFollows) {
        EXPECT_EQ(values[0], kNoMoreChunks);
        return store;
      }
      for (std::size_t at = 1; at < values.size(); at += kValuesPerPiece) {
        std::vector<std::string>& key = store[{std::stoi(values[at]), values[at + 1]}];
        key.insert(key.end(), {values[at + 2], values[at + 4]});
      }
      ++chunk;
    }
  }

  /// Reads the keys of fill() one by one.
  DumpedStore read_live_keys() {
    DumpedStore store;
    for (const int database : {3, 0}) {
      redis_.head().database = static_cast<std::uint8_t>(database);
      for (const std::string& name : names_) {
        for (std::string cursor = "0";;) {
          const std::vector<std::string> piece = read({"DUMP.PIECE", name, cursor});
          if (piece.size() != 3) break;
          std::vector<std::string>& key = store[{database, name}];
          key.insert(key.end(), {piece[1], piece[2]});
          if (cursor = piece[0]; cursor == "0") break;
        }
      }
    }
    return store;
  }

  /// The keys take many more chunks than a snapshot writes ahead.
  void fill() {
    names_ = {"list", "hash", "long", "timed"};
    for (int i = 0; i < 300; ++i) names_.push_back("key:" + std::to_string(i));
    for (const int database : {3, 0}) {
      redis_.head().database = static_cast<std::uint8_t>(database);
      for (int i = 0; i < 300; ++i) {
        const std::string text = std::to_string(i) + std::string(3'000, 'x');
        redis_.run({"RPUSH", "list", text});
        redis_.run({"HSET", "hash", std::to_string(i), text});
        redis_.run({"SET", "key:" + std::to_string(i), text + text});
      }
      redis_.run({"SET", "long", std::string(600'000, 'v')});
      redis_("SET timed v PX 5000");
    }
  }
  void change_every_key() {
    for (int i = 0; i < 300; ++i) {
      redis_("LMOVE list list LEFT RIGHT");
      redis_.run({"HDEL", "hash", std::to_string(2 * i)});
      redis_.run({"APPEND", "key:" + std::to_string(i), "more"});
    }
    redis_("LPOP list 7");
    redis_("SETRANGE long 100000 changed");
    redis_.set_time(redis_.head().time + 10'000);
  }

  RedisHarness redis_;
  std::vector<std::string> names_;
  std::vector<std::byte> memory_ = std::vector<std::byte>(4U << 20U);
};

TEST_F(SnapshotTest, LaterWritesAndExpiryDoNotShow) {
  fill();
  const DumpedStore first = read_live_keys();
  const std::string first_token = begin();
  const std::string twin_token = begin();
  change_every_key();
  const DumpedStore second = read_live_keys();
  const std::string second_token = begin();
  redis_("FLUSHALL");
  ASSERT_EQ(first.size(), 2 * names_.size());
  EXPECT_TRUE(read_snapshot(second_token) == second);
  EXPECT_TRUE(read_snapshot(first_token) == first);
  EXPECT_TRUE(read_snapshot(twin_token) == first);
}

TEST_F(SnapshotTest, ItLacksAKeyThatIsDueByTheSendersTime) {
  redis_("SET timed v PX 5000");
  redis_.head().time = redis_.head().time + 10'000;
  EXPECT_EQ(read_snapshot(begin()), DumpedStore{});
}

TEST_F(SnapshotTest, ItOutlastsNewTagRulesAndASplit) {
  redis_.use_hash_tags();
  const auto rules = [](const char* pattern) {
    return TagRules::make({{"r", {pattern}}})->encode();
  };
  ASSERT_TRUE(redis_.use_tag_rules({1, rules("key:1*")}));
  fill();
  const DumpedStore wanted = read_live_keys();
  const std::string token = begin();
  ASSERT_TRUE(redis_.use_tag_rules({2, rules("key:2*")}));
  const std::uint32_t kept =
      class_of(hash_of_key(std::as_const(redis_.service()).table(), kInternalSpace, token));
  redis_.hold({kept, kept});
  EXPECT_TRUE(read_snapshot(token) == wanted);
}

TEST_F(SnapshotTest, ItHasTheLibrariesAndNoOtherInternalKey) {
  const std::string code = "#!lua name=a\nredis.register_function('f', function() end)";
  redis_.run({"FUNCTION", "LOAD", code});
  redis_.run({"SCRIPT", "LOAD", "return 1"});
  const std::string token = begin();
  redis_("FUNCTION FLUSH");
  EXPECT_EQ(read_snapshot(token), (DumpedStore{{{kLibraryDatabase, ""}, {"-1", code}}}));
}

TEST_F(SnapshotTest, ItsChunksCanBeRepeatedButNotSkipped) {
  redis_("SET k v");
  const std::string token = begin();
  std::vector<std::string> first;
  while (first.size() <= 1) first = read({"DUMP.NEXT", token, "0"});
  EXPECT_EQ(read({"DUMP.NEXT", token, "0"}), first);
  for (const char* const wrong : {"2", "-1", "x"}) {
    EXPECT_TRUE(read({"DUMP.NEXT", token, wrong})[0].starts_with("ERR")) << wrong;
  }
  EXPECT_EQ(read({"DUMP.END", token})[0], "OK");
  EXPECT_EQ(read({"DUMP.NEXT", token, "1"})[0], kNoSnapshotError);
}

TEST_F(SnapshotTest, OnlyOneThatNobodyReadsGivesWayToAnother) {
  const std::string unread = begin();
  std::string token;
  for (std::size_t i = 0; i < Snapshots::kOpenMax; ++i) {
    token = begin();
    EXPECT_EQ(read({"DUMP.NEXT", token})[0], "OK");
  }
  EXPECT_EQ(read({"DUMP.NEXT", unread})[0], kNoSnapshotError);
  EXPECT_EQ(begin(), kTooManySnapshotsError);
  read({"DUMP.END", token});
  EXPECT_NE(begin(), kTooManySnapshotsError);
}

TEST_F(SnapshotTest, NeitherAWriteNorAScriptCanTakeOne) {
  EXPECT_EQ(redis_("DUMP.BEGIN"), "-ERR this command must be sent by itself, and as a read");
  const auto from_script = [this](const char* name) {
    return redis_.run({"EVAL", "return redis.pcall(ARGV[1]).err", "0", name});
  };
  EXPECT_EQ(from_script("dump.begin"), from_script("no.such.command"));
}

TEST(SnapshotLease, AQueueThatNobodyReadsCloses) {
  ChunkQueue chunks(std::chrono::milliseconds(20));
  while (chunks.push({1, ":1\r\n"})) {
  }
  EXPECT_FALSE(chunks.is_open());
}

TEST(SnapshotLease, AReadRenewsIt) {
  constexpr std::chrono::milliseconds kLease{20};
  ChunkQueue chunks(kLease);
  std::this_thread::sleep_for(kLease);
  const auto read_at = ChunkQueue::Clock::now();
  std::array<char, 16> memory{};
  Output reply(memory, false);
  chunks.read(std::nullopt, reply);
  chunks.finish({});
  EXPECT_GE(ChunkQueue::Clock::now() - read_at, kLease);
}

TEST(SnapshotRights, AUserMustBeAllowedToReadEverything) {
  const auto may_export = [](std::string_view rules) {
    const std::array<std::string_view, 3> next{"dump.next", "token", "0"};
    const auto user = acl::Permissions::decode(rules);
    const bool may_begin = !user.check(*find_command("dump.begin"), {});
    EXPECT_EQ(!user.check(*find_command(next), next), may_begin) << rules;
    return may_begin;
  };
  EXPECT_TRUE(may_export("-@all +dump +scan +function|list %R~*"));
  EXPECT_FALSE(may_export("+@all ~app:*"));
  EXPECT_FALSE(may_export("+@all %W~*"));
  for (const char* const rule : {"-dump", "-scan", "-function"}) {
    EXPECT_FALSE(may_export(std::string("+@all ~* ") + rule)) << rule;
  }
}

}  // namespace
}  // namespace annulus::statemachine::kv::redis
