#include "dataplane/endpoint_table.h"

#include <gtest/gtest.h>

#include <map>
#include <random>

namespace annulus::dataplane {
namespace {

TEST(EndpointTable, FindsWhatAMapFindsWhileEntriesComeAndGo) {
  std::mt19937 random(1);
  EndpointTable<std::uint32_t> table;
  std::map<Endpoint, const std::uint32_t*> model;
  Endpoint endpoint;
  for (std::uint32_t step = 0; step < 20'000; ++step) {
    if (random() % 2 == 0) {
      endpoint = {static_cast<std::uint32_t>(random() % 5) - 2,
                  static_cast<std::uint16_t>(random() % 9 - 4)};
    }
    const auto known = model.find(endpoint);
    ASSERT_EQ(table.find(endpoint), known == model.end() ? nullptr : known->second) << step;
    if (random() % 16 == 0) {
      const auto is_unwanted = [step](std::uint32_t entry) { return (entry + step) % 3 == 0; };
      std::erase_if(model, [&](const auto& each) { return is_unwanted(*each.second); });
      table.erase_if(is_unwanted);
    } else if (known == model.end()) {
      model[endpoint] = &(table.add(endpoint) = step);
    }
    ASSERT_EQ(table.size(), model.size());
  }
}

}  // namespace
}  // namespace annulus::dataplane
