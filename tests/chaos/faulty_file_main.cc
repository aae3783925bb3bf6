// Keeps a FaultyFile mounted for tests/harness/faulty_file.py until its input ends. Each line of
// that is "delay NANOSECONDS", "flaky" or "report". It prints the number of kinds of transient
// errors so far, once the file is mounted and after each line.
#include <iostream>
#include <string>

#include "tests/chaos/faulty_file.h"

int main(int argc, char** argv) {
  using annulus::chaos::FaultyFile;
  const auto file =
      argc == 2 ? FaultyFile::mount(argv[1]) : annulus::Error{"usage: faulty-file FILE"};
  if (!file) {
    std::cerr << "error: " << file.error().message << "\n";
    return 1;
  }
  for (std::string word = "report"; std::cin; std::cin >> word) {
    if (annulus::Nanos delay = 0; word == "delay" && std::cin >> delay) {
      (*file)->set_sync_delay(delay);
    } else if (word == "flaky") {
      (*file)->set_flaky();
    } else if (word != "report") {
      return 1;
    }
    std::cout << (*file)->transient_error_kinds() << "\n" << std::flush;
  }
  return 0;
}
