// CONFIG SET, for the few parameters that are part of the replicated state.
#include <string>

#include "proxy/request.h"
#include "proxy/settings.h"

namespace annulus::proxy {

/// `arguments` have one parameter and its value; see Proxy::set_cluster_parameter().
std::string_view Request::prepare_config_set(Strings arguments) {
  const std::string_view name = arguments[2];
  if (equals_ignoring_case(name, "cluster-time")) {
    if (!equals_ignoring_case(arguments[3], "now")) {
      return "ERR cluster-time can only be set to 'now', which is the time on this proxy's machine";
    }
    native_.request = {.op = statemachine::kv::KvOp::kSetOffset,
                       .first = time_.offset_to_machine()};
    finish_kv();
    shape_ = ReplyShape::kOffset;
    return {};
  }
  const bool btree = equals_ignoring_case(name, "btree-maxmemory") && services_.btree != 0;
  if (!btree && !equals_ignoring_case(name, "maxmemory")) {
    return native_.error("ERR Unknown option or number of arguments for CONFIG SET - '" +
                         std::string(name.substr(0, 48)) + "'");
  }
  std::int64_t bytes = 0;
  if (!parse_memory_value(arguments[3], bytes)) {
    return "ERR CONFIG SET failed (possibly related to argument 'maxmemory') - argument must be a "
           "memory value";
  }
  service_ = statemachine::kSystemService;
  limit_ = {.action = statemachine::LimitAction::kRequest,
            .service = btree ? services_.btree : services_.kv,
            .bytes = static_cast<std::uint64_t>(bytes)};
  flags_ = 0;
  shape_ = ReplyShape::kLimit;
  body_bytes_ = sizeof(limit_);
  return {};
}

}  // namespace annulus::proxy
