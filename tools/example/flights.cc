// The README's service. Each flight is an entity, and "LH400 12A" books a seat on it.
#include <annulus/main.h>

class Flights final : public annulus::EntityService {
  Target target(std::string_view command) const override {  // "LH400 12A" changes flight LH400.
    return Target::write(command.substr(0, command.find(' ')));
  }
  Reply execute(Context& flight, std::string_view command) const override {
    const std::string seat(command.substr(flight.name().size() + 1));
    auto tickets = flight.map<std::string, std::uint64_t>("tickets");
    if (tickets.contains(seat)) return {annulus::CommandStatus::kRefused, "taken"};
    const std::uint64_t ticket = flight.next_id();
    tickets.put(seat, ticket);
    return std::to_string(ticket);
  }
};

int main(int argc, char** argv) {
  return annulus::main(argc, argv,
                       {annulus::entity_service<Flights>("flights"), annulus::kv_service()});
}
