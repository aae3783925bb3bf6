// `annulus doctor`: whether this machine is fit for nodes; what is not, why, and how to mend it.
#pragma once

namespace CLI {
class App;
}

namespace annulus::doctor {

void add_doctor_command(CLI::App& app, int& status);

}  // namespace annulus::doctor
