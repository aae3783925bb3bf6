// Tools read the traces and the status of processes as JSON, which comes over the network. What
// they accept can be written and read again.
#include "dataplane/result.h"
#include "node/server/status/status_json.h"

namespace {

template <typename Report>
void read_twice(const std::string& text) {
  using annulus::tools::read_status;
  const auto report = read_status<Report>(text);
  CHECK(!report || read_status<Report>(annulus::tools::write_status(*report)));
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const std::string text(data, data + size);
  read_twice<annulus::tools::TraceReport>(text);
  read_twice<annulus::tools::ProcessReport>(text);
  // The fuzzer would seldom find these nested keys by itself.
  read_twice<annulus::tools::TraceReport>(R"({"slowest": [{"parts_ns": [)" + text + "]}]}");
  read_twice<annulus::tools::TraceReport>(R"({"typical": [{"stall": )" + text + "}]}");
  return 0;
}
