#include <gtest/gtest.h>

#include <bit>
#include <cmath>
#include <string>

#include "services/rdb/crc64.h"
#include "services/rdb/encoder.h"
#include "services/rdb/file_reader.h"
#include "services/redis/numbers.h"

namespace annulus::statemachine::kv::redis::rdb {
namespace {

using namespace std::string_literals;  // NOLINT(google-build-using-namespace)

struct TextSink final : ValueSink {
  Status add(std::string_view word) {
    text.append(text.empty() ? "" : " ").append(word);
    return {};
  }
  Status on_element(std::string_view element) override { return add(element); }
  Status on_field(std::string_view field, std::string_view value, std::int64_t expiry_ms) override {
    if (expiry_ms == kPersistentField) return add_pair(field, value);
    return add_pair(field, std::string(value) + "@" + std::to_string(expiry_ms));
  }
  Status add_pair(std::string_view field, std::string_view value) {
    return add(std::string(field) + "=" + std::string(value));
  }
  Status on_member(std::string_view member, double score) override {
    return add_pair(member, NumberText(score).view());
  }
  Status on_entry(StreamId id, std::span<const std::string_view> fields) override {
    return add_pair(StreamIdText(id).view(), std::string(fields[0]) + ":" + std::string(fields[1]));
  }
  Status on_counters(const Counters& counters) override {
    return add_pair("added", std::to_string(counters.entries_added));
  }
  Status on_group(const Group& group) override {
    return add_pair(group.name, std::to_string(group.entries_read) + "/" +
                                    std::to_string(group.pending.size()));
  }

  std::string text;
};

std::string shown(Encoding encoding, const std::string& bytes) {
  Input input(bytes);
  TextSink sink;
  read_value(encoding, input, sink);
  if (!input.ok()) return "failed: " + input.status().error().message;
  EXPECT_EQ(input.remaining(), 0U);
  return sink.text;
}

std::string with_length(const std::string& bytes) {
  std::string string;
  append_string(string, bytes);
  return string;
}

std::string ziplist(const std::vector<std::string>& elements) {
  std::string content;
  for (const std::string& element : elements) content += '\0' + element;
  std::string bytes;
  append_little_endian(bytes, content.size() + 11, 4);
  append_little_endian(bytes, 0, 4);
  append_little_endian(bytes, elements.size(), 2);
  return with_length(bytes + content + "\xff");
}

std::string listpack(const std::vector<std::string>& elements) {
  ListpackWriter writer;
  for (const std::string& element : elements) writer.add(element);
  return with_length(writer.finish());
}

std::string raw_id(std::uint64_t ms) {
  std::string id;
  append_big_endian(id, ms, 8);
  return id + std::string(8, '\0');
}

/// A node with the entry 5-0, and a second one that is `distance` later.
std::string stream_node(const std::string& distance) {
  return "\x01" + with_length(raw_id(5)) +
         listpack({"2", "0", "1", "f", "0", "2", "0", "0", "a", "4", "2", distance, "0", "b", "4"});
}

std::string file_of(const std::string& records, const std::string& header = "REDIS0012") {
  std::string file = header + records + "\xff";
  append_little_endian(file, crc64(file), 8);
  return file;
}

std::string shown_file(const std::string& file) {
  std::string_view rest = file;
  Input input(
      [&rest](std::span<char> to) {
        rest.remove_prefix(rest.copy(to.data(), to.size()));
        return Status();
      },
      file.size());
  FileReader reader(input);
  TextSink sink;
  while (const FileKey* const key = reader.next()) {
    sink.text += "[" + std::to_string(key->database) + " " + key->name + " " +
                 std::to_string(key->expiry_ms.value_or(-1)) + "]";
    reader.read(sink);
    if (!reader.unsupported().empty()) sink.text += "(" + reader.unsupported() + ")";
  }
  return reader.status() ? sink.text : "failed: " + reader.status().error().message;
}

#define EXPECT_FAILS(text, reason) EXPECT_PRED_FORMAT2(testing::IsSubstring, reason, text)

TEST(RdbReader, TheChecksumIsCrc64Jones) {
  EXPECT_EQ(crc64("123456789"), 0xe9c6d914c4b8d9caU);
  EXPECT_EQ(crc64("6789", crc64("12345")), 0xe9c6d914c4b8d9caU);
}

TEST(RdbReader, StringsMayBeIntegersOrCompressed) {
  EXPECT_EQ(shown(Encoding::kString, "\xc0\xff"), "-1");
  EXPECT_EQ(shown(Encoding::kString, "\xc2\0\0\0\x80"s), "-2147483648");
  EXPECT_EQ(shown(Encoding::kString, "\xc3\x04\x06\0x\x60\0"s), "xxxxxx");
  EXPECT_FAILS(shown(Encoding::kString, "\xc3\x04\x07\0x\x60\0"s), "is invalid");
  // A literal and a reference that reach beyond the compressed bytes.
  EXPECT_FAILS(shown(Encoding::kString, "\xc3\x02\x03\x02xyz"s), "is invalid");
  EXPECT_FAILS(shown(Encoding::kString, "\xc3\x03\x06\0x\x60\0"s), "is invalid");
}

TEST(RdbReader, ALengthAloneAllocatesNothing) {
  const std::string huge = "\x81\x7f\xff\xff\xff\xff\xff\xff\xff";
  EXPECT_FAILS(shown(Encoding::kString, "\xc3\x01" + huge + "x"), "impossible size");
  for (const Encoding encoding : {Encoding::kString, Encoding::kList, Encoding::kStream2}) {
    EXPECT_FAILS(shown(encoding, huge), "ends too early");
  }
}

TEST(RdbReader, ReadsTheEncodingsOfOlderServers) {
  EXPECT_EQ(shown(Encoding::kListZiplist, ziplist({"\x02hi", "\xf1", "\xfd", "\xfe\x80",
                                                   "\xc0\0\x80"s, "\xf0\0\0\x80"s, "\x40\x01z"})),
            "hi 0 12 -128 -32768 -8388608 z");
  EXPECT_EQ(shown(Encoding::kListOfZiplists, "\x02" + ziplist({"\x01x"}) + ziplist({"\x01x"})),
            "x x");
  EXPECT_EQ(shown(Encoding::kHashZiplist, ziplist({"\x01k", "\xf2"})), "k=1");
  EXPECT_EQ(shown(Encoding::kSortedSetZiplist, ziplist({"\x01m", "\x04-inf"})), "m=-inf");
  EXPECT_EQ(shown(Encoding::kHashZipmap, with_length("\x01\x01k\x01\x02v..\xff")), "k=v");
  EXPECT_EQ(shown(Encoding::kSortedSetWithTextScores, "\x02\x01m\x02.5\x01n\xfe"), "m=0.5 n=inf");
  EXPECT_EQ(shown(Encoding::kSetListpack, listpack({"a", "b"})), "a b");
}

TEST(RdbReader, ReadsBothFormsOfTheSizeBehindAnElement) {
  const std::string element(16'378, 'x');
  for (const std::string& size : {"\0\xff\xff"s, "\x7f\xff"s}) {
    const std::string rest = "\x02\0\xf0\xfa\x3f\0\0"s + element + size + "\x07\x01\xff";
    std::string bytes;
    append_little_endian(bytes, 4 + rest.size(), 4);
    EXPECT_TRUE(shown(Encoding::kSetListpack, with_length(bytes + rest)) == element + " 7");
  }
}

TEST(RdbReader, RefusesDuplicatesAndScoresThatAreNoNumbers) {
  EXPECT_FAILS(shown(Encoding::kSet, "\x02\x01\x37\xc0\x07"), "occurs twice");
  EXPECT_FAILS(shown(Encoding::kHashListpack, listpack({"k", "1", "k", "2"})), "occurs twice");
  EXPECT_FAILS(shown(Encoding::kHashListpack, listpack({"k"})), "lacks an element");
  EXPECT_FAILS(shown(Encoding::kSortedSetListpack, listpack({"m", "nan"})), "not a number");
  std::string member = "\x01\x01m";
  append_little_endian(member, std::bit_cast<std::uint64_t>(std::nan("")), 8);
  EXPECT_FAILS(shown(Encoding::kSortedSet, member), "not a number");
}

TEST(RdbReader, ReadsEveryVersionOfStreams) {
  const std::string entries = stream_node("1") + "\x02\x06\0"s;
  const std::string counters = "\x05\0\0\0\x09"s;
  const std::string group = "\x01\x01g\x05\0"s;
  const std::string time(8, '\x01');
  const std::string pending = "\x01" + raw_id(5) + time + "\x01\x01\x01z" + time;
  const std::string owned = "\x01" + raw_id(5);
  EXPECT_EQ(shown(Encoding::kStream1, entries + group + pending + owned),
            "5-0=f:a 6-0=f:b added=2 g=1/1");
  const std::string head = entries + counters + group + "\x08" + pending;
  const std::string expected = "5-0=f:a 6-0=f:b added=9 g=8/1";
  EXPECT_EQ(shown(Encoding::kStream2, head + owned), expected);
  EXPECT_EQ(shown(Encoding::kStream3, head + time + owned), expected);
  EXPECT_EQ(shown(Encoding::kStream4, head + time + owned + "\x01\x01\0\0\0"s), expected);
  EXPECT_EQ(shown(Encoding::kStream5, head + time + owned + "\0\x01\x01\0\0\0"s), expected);
  EXPECT_FAILS(shown(Encoding::kStream4, head + time + owned + "\x01\x01\x01"), "IDMP");
  EXPECT_FAILS(shown(Encoding::kStream5, head + time + "\0"s + owned), "XNACK");
  EXPECT_FAILS(shown(Encoding::kStream2, head + "\0"s), "has no consumer");
  EXPECT_FAILS(shown(Encoding::kStream2, head + "\x01" + raw_id(6)), "not pending");
  EXPECT_FAILS(shown(Encoding::kStream1, stream_node("0")), "do not rise");
  EXPECT_FAILS(shown(Encoding::kStream1, stream_node("1") + "\x02\x05\0\0"s), "contradict");
}

TEST(RdbReader, OnlyAFileMayMiscountTheEntriesOfAStream) {
  const std::string stream = stream_node("1") + "\x04\x06\0\0"s;
  EXPECT_FAILS(shown(Encoding::kStream1, stream), "length of a stream is wrong");
  EXPECT_EQ(shown_file(file_of("\x0f\x01s" + stream)), "[0 s -1] 5-0=f:a 6-0=f:b added=2");
}

TEST(RdbReader, AFileHasDatabasesAndExpiryTimes) {
  EXPECT_EQ(shown_file(file_of("\xfa\x01x\x01y\xfe\x03\xfb\x01\x01\xf4\x01\x01\x01"
                               "\xfd\x02\0\0\0\xf8\x05\xf9\x05\0\x01k\x01v\xfe\x04\0\x01k\x01w"s)),
            "[3 k 2000] v[4 k -1] w");
  EXPECT_FAILS(shown_file(file_of("\0\x01k\x01v\0\x01k\x01w"s)), "a key occurs twice");
  EXPECT_FAILS(shown_file(file_of("") + "*1\r\n"), "append-only file");
}

const std::string kModuleId = "\x81\x45\xe2\x52\x38\xdf\x91\x2c\x03";
const std::string kModuleData = "\x01\x07\x02\x40\xff\x03....\x04........\x05\x02hi\0"s;
const std::string kLastKey = "\0\x01z\x01v"s;

TEST(RdbReader, NamesWhatAnnulusCannotHoldAndReadsOn) {
  const auto shown_key = [](const std::string& record) {
    const std::string text = shown_file(file_of(record + kLastKey));
    EXPECT_TRUE(text.ends_with(")[0 z -1] v")) << text;
    return text;
  };
  EXPECT_FAILS(shown_key("\x07\x01k" + kModuleId + kModuleData), "it has the type 'ReJSON-RL'");
  EXPECT_FAILS(shown_key("\x1c\x01k\x02\x01\x01\0\x03\x01x\x01\x02........"s), "it is an array");
  const std::string stream = "\x1b\x01k" + stream_node("1") + "\x02\x06\0\x05\0\0\0\x09"s;
  EXPECT_FAILS(shown_key(stream + "\0\x01\x01\x01\x01p\x01\x01i\x05\0\x01\0"s), "IDMP");
  EXPECT_FAILS(shown_key(stream + "\x01\x01g\x05\0\x08\x01"s + raw_id(5) + "........\x01\0\x01"s +
                         raw_id(5) + "\x01\x01\0\0\0"s),
               "XNACK");
  std::string compressed = "\0\x01k\xc3"s;
  append_length(compressed, kStringBytesMax / 64);
  append_length(compressed, kStringBytesMax + 1);
  EXPECT_FAILS(shown_key(compressed + std::string(kStringBytesMax / 64, 'x')), "too long");
}

TEST(RdbReader, NamesWhatItCannotReadPast) {
  EXPECT_FAILS(shown_file(file_of("\x06\x02k\n" + kModuleId)),
               "key 'k\\x0a' in database 0: it has the type 'ReJSON-RL'");
  EXPECT_FAILS(shown_file(file_of("\x3f\x01k")), "delete it on the server");
  EXPECT_FAILS(shown_file(file_of("\xf6")), "release candidate");
}

TEST(RdbReader, ReadsTheExpiryTimesOfFields) {
  const auto wide = [](std::uint64_t number) {
    std::string bytes;
    append_little_endian(bytes, number, 8);
    return bytes;
  };
  const auto hashes = [&wide](char expiry) {
    const auto table = [](char time) { return "\x01"s + time + "\x01k\x01v"; };
    const std::string packed = listpack({"k", "v", std::to_string(expiry)});
    return std::vector{
        file_of("\x16\x01h" + table(expiry)), file_of("\x17\x01h" + packed),
        file_of("\x18\x01h" + wide(7) + table(expiry == 0 ? '\0' : '\3')),
        file_of("\x19\x01h" + wide(7) + packed),
        file_of("\x16\x01h\x01\x01k\x01v" + wide(expiry == 0 ? UINT64_MAX : 9), "VALKEY080")};
  };
  for (const std::string& file : hashes(0)) EXPECT_EQ(shown_file(file), "[0 h -1] k=v");
  for (const std::string& file : hashes(9)) EXPECT_EQ(shown_file(file), "[0 h -1] k=v@9");
  EXPECT_FAILS(shown_file(file_of("\x17\x01h" + listpack({"k", "v", "-5"}))), "is negative");
}

TEST(RdbReader, SkipsDataThatModulesKeepBesideTheKeys) {
  const std::string beside = "\xf7" + kModuleId + "\x02\x01" + kModuleData;
  EXPECT_EQ(
      shown_file(file_of(beside + "\xf3\x01name" + kModuleData + "\x6b\x05" + kLastKey + beside)),
      "[0 z -1] v");
  EXPECT_FAILS(shown_file(file_of("\xf7" + kModuleId + "\x09")), "damaged");
}

TEST(RdbReader, ReadsTheDialectOfValkey) {
  EXPECT_EQ(shown_file(file_of(kLastKey, "VALKEY080")), "[0 z -1] v");
  EXPECT_FAILS(shown_file(file_of("\x1a\x01k", "VALKEY081")), "type 26 of a newer Valkey");
  EXPECT_FAILS(shown_file(file_of("\xf3", "VALKEY080")), "slots were being migrated");
  EXPECT_FAILS(shown_file(file_of("", "REDIS0080")), "does not know the RDB version");
}

TEST(RdbReader, OnlyTheMarkOfATransferMayFollowASnapshot) {
  const std::string mark = "dc08355bfde39820816a83e06aaf6d44b9fd24b5";
  EXPECT_EQ(shown_file(file_of(kLastKey) + mark), "[0 z -1] v");
  for (const std::string& rest : {mark + "0", mark.substr(1), "*" + mark.substr(1)}) {
    EXPECT_FAILS(shown_file(file_of(kLastKey) + rest), "more data follows");
  }
}

TEST(RdbReader, SimilarKeysOfDifferentDatabasesAreNoDuplicates) {
  std::string records;
  for (char database = 0; database < 16; ++database) {
    records += {'\xfe', database};
    for (int key = 100; key < 200; ++key) records += "\0\x03"s + std::to_string(key) + "\x01v";
  }
  EXPECT_TRUE(shown_file(file_of(records)).ends_with("[15 199 -1] v"));
}

TEST(RdbReader, RefusesTheBaseOfAnAppendOnlyFile) {
  const std::string property = "\xfa" + with_length("aof-base") + "\xc0";
  EXPECT_EQ(shown_file(file_of(property + '\0')), "");
  EXPECT_FAILS(shown_file(file_of(property + '\1')), "lacks the writes that came later");
}

TEST(RdbReader, EveryChangedByteAndEveryCutOfAFileIsNoticed) {
  const std::string file =
      file_of("\x0f\x01s" + stream_node("1") + "\x02\x06\0\0\x10\x01h"s + listpack({"k", "v"}));
  ASSERT_EQ(shown_file(file), "[0 s -1] 5-0=f:a 6-0=f:b added=2[0 h -1] k=v");
  for (std::size_t i = 0; i < file.size(); ++i) {
    EXPECT_FAILS(shown_file(file.substr(0, i)), "failed: ");
    for (const int bit : {0x01, 0x20, 0x80}) {
      std::string changed = file;
      changed[i] = static_cast<char>(changed[i] ^ bit);
      EXPECT_FAILS(shown_file(changed), "failed: ");
    }
  }
}

}  // namespace
}  // namespace annulus::statemachine::kv::redis::rdb
