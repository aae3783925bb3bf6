#include "services/redis/resp_reader.h"

#include <gtest/gtest.h>

#include <string>

namespace annulus::statemachine::kv::redis {
namespace {

/// Shows each complete item as its type, its text and the number of its elements, and then the
/// rest.
std::string resp_items_of(std::string_view input) {
  std::string shown;
  while (const std::optional<RespItem> item = take_resp_item(input)) {
    shown += item->type + std::string(item->text) + "/" + std::to_string(item->elements) + " ";
  }
  return shown + std::string(input);
}

TEST(RespReader, ReadsLinesStringsAndTheHeadsOfAggregates) {
  EXPECT_EQ(resp_items_of("+OK\r\n-ERR no\r\n:-1\r\n,1.5\r\n"), "+OK/0 -ERR no/0 :-1/0 ,1.5/0 ");
  EXPECT_EQ(resp_items_of("*2\r\n$0\r\n\r\n$4\r\na\r\nb\r\n"), "*2/2 $/0 $a\r\nb/0 ");
  EXPECT_EQ(resp_items_of("%2\r\n~3\r\n>1\r\n=5\r\ntxt:a\r\n"), "%2/4 ~3/3 >1/1 =txt:a/0 ");
}

TEST(RespReader, AllNullsHaveOneType) {
  EXPECT_EQ(resp_items_of("$-1\r\n*-1\r\n_\r\n"), "_/0 _/0 _/0 ");
}

TEST(RespReader, LeavesAnIncompleteItemInTheInput) {
  const std::string item = "$4\r\na\r\nb\r\n";
  for (std::size_t bytes = 0; bytes < item.size(); ++bytes) {
    EXPECT_EQ(resp_items_of(":1\r\n" + item.substr(0, bytes)), ":1/0 " + item.substr(0, bytes));
  }
  EXPECT_EQ(resp_items_of("$9223372036854775807\r\nab"), "$9223372036854775807\r\nab");
}

TEST(RespReader, AnEmptyLineOrABadLengthIsMalformed) {
  EXPECT_EQ(resp_items_of("\r\n$\r\n*1x\r\n"), "?/0 ?/0 ?1x/0 ");
  EXPECT_EQ(resp_items_of("$99999999999999999999\r\n"), "?99999999999999999999/0 ");
}

}  // namespace
}  // namespace annulus::statemachine::kv::redis
