#include "dataplane/transport.h"

#include <charconv>

#include "dataplane/counter_names.h"
#include "dataplane/hosts/host_id.h"

namespace annulus::dataplane {

std::string to_string(const Endpoint& endpoint) {
  return with_port(host_text(endpoint.address), endpoint.port);
}

Result<Endpoint> parse_endpoint(const std::string& text) {
  const auto error = [&text](const std::string& cause) {
    return Error{"'" + text + "' is not an endpoint" + cause +
                 "; write HOST:PORT, for example 10.0.0.1:4000, db1:4000 or [::1]:6379"};
  };
  const std::size_t colon = text.rfind(':');
  if (colon == std::string::npos) return error("");
  std::string host = text.substr(0, colon);
  const bool has_brackets = host.starts_with('[') && host.ends_with(']');
  if (has_brackets != (host.find(':') != std::string::npos)) return error("");
  if (has_brackets) host = host.substr(1, host.size() - 2);
  const Result<std::uint32_t> address = parse_host(host);
  if (!address) return error(", because " + address.error().message);
  Endpoint endpoint{*address, 0};
  const char* first = text.data() + colon + 1;
  const char* last = text.data() + text.size();
  const auto [end, failure] = std::from_chars(first, last, endpoint.port);
  if (failure != std::errc{} || end != last || endpoint.port == 0) return error("");
  return endpoint;
}

}  // namespace annulus::dataplane

COUNTER_NAMES(dataplane::TransportCounter, "rx_frames", "rx_bytes", "tx_frames", "tx_bytes",
              "rx_drop_no_buffer", "rx_drop_not_ours", "rx_drop_bad_header", "rx_drop_too_long",
              "tx_drop_full", "tx_drop_no_route", "tx_drop_too_long", "tx_drop_no_buffer",
              "tx_drop_error", "socket_buffers_clamped");
