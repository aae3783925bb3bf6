#include "tests/chaos/backup/restorer.h"

#include <sys/wait.h>

#include <filesystem>
#include <fstream>
#include <sstream>

namespace annulus::chaos {

Restorer::Restorer(const RunOptions& options, Driver& driver) : options_(options), driver_(driver) {
  std::error_code ignored;  // The commands report a folder that they cannot use.
  std::filesystem::remove_all(directory_, ignored);
  std::filesystem::create_directory(directory_, ignored);
}

std::string Restorer::output_of(const std::string& name) const {
  std::ostringstream output;
  output << std::ifstream(family_.log_path(name)).rdbuf();
  return output.str();
}

Status Restorer::extract(const std::string& time) {
  family_.start(
      "extract",
      {"backup", "extract", options_.archive(), "--time", time, "--to", directory_ + "/backup"}, {},
      options_.program);
  siginfo_t end{};
  driver_.await("`backup extract`", [&] {
    CHECK(waitid(P_PID, family_.pid("extract"), &end, WEXITED | WNOHANG | WNOWAIT) == 0);
    return end.si_pid != 0 ? Status{} : Error{"see moment/extract.log"};
  });
  return end.si_pid != 0 && end.si_status == 0 ? Status{} : Error{output_of("extract")};
}

Result<std::vector<Access>> Restorer::read(std::vector<Transaction> reads) {
  family_.start("dev",
                {"dev", "--backup", directory_ + "/backup", "--dir", directory_, "--port",
                 std::to_string(port_.first())},
                {}, options_.program);
  driver_.await("the restored moment to be served", [&] {
    const std::string output = output_of("dev");
    return output.find("ready\n") != std::string::npos ? Status{} : Error{output};
  });
  const auto link = tools::RedisLink::connect({dataplane::kLoopback, port_.first()});
  if (!link) return link.error();
  std::string output;
  for (const Transaction& each : reads) {
    const std::vector<std::string> words = commands_of(each).front();
    tools::append_command({words.begin(), words.end()}, output);
  }
  std::string input;
  std::size_t answered = 0;
  driver_.await("the keys of the restored moment", [&] {
    transfer(link->descriptor(), output, input);
    std::string_view rest = input;
    std::size_t taken = 0;
    for (std::optional<Reply> reply; answered < reads.size() && (reply = take_reply(rest));) {
      decode_replies({*reply}, false, reads[answered++]);
      taken = input.size() - rest.size();
    }
    input.erase(0, taken);
    return answered == reads.size() ? Status{} : Error{"replies are missing"};
  });
  std::vector<Access> results;
  for (const Transaction& each : reads) {
    if (each.outcome != Outcome::kAnswered) {
      return Error{each.accesses[0].key.name() + " cannot be read: " + each.error};
    }
    results.insert(results.end(), each.accesses.begin(), each.accesses.end());
  }
  return results;
}

}  // namespace annulus::chaos
