// For tests: a machine whose /sys, /proc, firmware and DPDK drivers are laid out in a directory.
#pragma once

#include <gtest/gtest.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>

#include "tools/cli/doctor/machine.h"

namespace annulus::doctor {

class MachineTest : public testing::Test {
 protected:
  MachineTest() { std::filesystem::create_directories(root_); }
  ~MachineTest() override { std::filesystem::remove_all(root_); }
  void put(const std::string& file, const std::string& text) const {
    const std::filesystem::path path = root_ + file;
    std::filesystem::create_directories(path.parent_path());
    std::ofstream(path) << text << "\n";
  }

  const std::string root_ = testing::TempDir() + "annulus-machine-" + std::to_string(getpid());
  const Machine machine_{root_ + "/sys", root_ + "/proc", root_ + "/firmware",
                         root_ + "/pmds-23.0"};
};

}  // namespace annulus::doctor
