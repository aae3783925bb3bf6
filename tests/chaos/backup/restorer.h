// Restores one moment of a chaos run as an operator would, with `backup extract --time` and
// `dev --backup`, and reads its keys. Its files are in the folder "moment" of the run's directory.
#pragma once

#include <string>
#include <vector>

#include "tests/chaos/driver.h"

namespace annulus::chaos {

class Restorer {
 public:
  /// Removes the files of the previous moment.
  Restorer(const RunOptions& options, Driver& driver);

  /// Fails with all that the command has printed.
  Status extract(const std::string& time);
  /// Executes the reads on the extracted moment.
  Result<std::vector<Access>> read(std::vector<Transaction> reads);

 private:
  std::string output_of(const std::string& name) const;

  const RunOptions& options_;
  Driver& driver_;
  const std::string directory_ = options_.directory + "/moment";
  const tools::ReservedPorts port_;
  tools::ProcessFamily family_{directory_};
};

}  // namespace annulus::chaos
