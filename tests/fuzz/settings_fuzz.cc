// Every proxy reads the cluster's users, grants and other settings from a text in the store.
#include "dataplane/result.h"
#include "proxy/state/cluster_settings.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  annulus::proxy::ClusterSettings settings;
  settings.decode({reinterpret_cast<const char*>(data), size});
  for (const auto& [name, user] : settings.users) CHECK(user->grant != 0 && user->login_grant != 0);
  annulus::proxy::ClusterSettings copy;
  copy.decode(settings.encode());
  CHECK(copy.users.size() == settings.users.size());
  return 0;
}
