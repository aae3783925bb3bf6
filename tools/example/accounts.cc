// A replicated service of one's own on several machines: accounts, between which money moves. One
// program is its nodes, its client, and all else that a cluster needs.
//
//   c++ -std=c++23 -o accounts accounts.cc $(pkg-config --cflags --libs annulus)
//   ./accounts dev --dir /tmp/accounts
//   ./accounts transfer /tmp/accounts/cluster.toml 1 2 30
#include <annulus/client.h>
#include <annulus/main.h>
#include <annulus/service.h>

#include <cstdio>
#include <cstdlib>
#include <cstring>

namespace {

using annulus::CommandStatus;
using annulus::u32le;
using annulus::u64le;

constexpr std::uint32_t kAccounts = 1'000;
constexpr std::uint64_t kAtFirst = 100;  // on each account

/// A command. Refused if `from` has less than `amount`.
struct Transfer {
  u32le from;
  u32le to;
  u64le amount;
};
/// Its reply: what is on the two accounts then.
struct Balances {
  u64le from;
  u64le to;
};

/// All state, as it lies in the service's one segment. No pointers: the bytes are copied to
/// replicas that come later, and read there in place.
struct Book {
  annulus::SegmentHeader header;
  u64le balance[kAccounts];
};

class Accounts final : public annulus::Service {
 public:
  explicit Accounts(const annulus::ServiceSetup& setup) : segments_(setup.id, 8'192, 1) {
    static_assert(sizeof(Book) <= 8'192);
    const annulus::SegmentId id = *segments_.create(0);
    segments_.header(id).used_bytes = sizeof(Book);
    for (u64le& balance : book().balance) balance = kAtFirst;
    hash_ = hash_of_book();
  }
  const char* name() const override { return "accounts"; }

  // Names every key that execute() touches.
  void footprint(std::span<const std::byte> body, annulus::Footprint& footprint) const override {
    Transfer transfer{};
    if (!parse(body, transfer)) return;
    footprint.write(transfer.from);
    footprint.write(transfer.to);
  }

  // Depends on the command's bytes and the state alone, so that every replica answers the same.
  void execute(std::span<const annulus::Command> commands, annulus::Replies& replies) override {
    for (const annulus::Command& command : commands) {
      Transfer transfer{};
      if (!parse(command.body, transfer)) {
        replies.done(CommandStatus::kMalformed);
      } else if (book().balance[transfer.from] < transfer.amount) {
        replies.done(CommandStatus::kRefused);
      } else {
        set(transfer.from, book().balance[transfer.from] - transfer.amount);
        set(transfer.to, book().balance[transfer.to] + transfer.amount);
        const Balances now{book().balance[transfer.from], book().balance[transfer.to]};
        std::memcpy(replies.reserve(sizeof now).data(), &now, sizeof now);
        replies.done(CommandStatus::kOk, sizeof now);
      }
    }
  }

  annulus::SegmentStore& segments() override { return segments_; }
  // The state of another replica has come.
  annulus::Status on_segments_installed() override {
    if (!segments_.live(kBook) || segments_.header(kBook).used_bytes != sizeof(Book)) {
      return annulus::Error{"the accounts are not one whole book"};
    }
    hash_ = hash_of_book();
    return {};
  }
  std::uint32_t key_classes() const override { return 1; }
  void hashes(std::span<annulus::ContentHash> per_class) const override { per_class[0] = hash_; }
  void recompute_hashes(std::span<annulus::ContentHash> per_class) const override {
    per_class[0] = hash_of_book();
  }

 private:
  static constexpr annulus::SegmentId kBook{0};

  static bool parse(std::span<const std::byte> body, Transfer& transfer) {
    if (body.size() != sizeof transfer) return false;
    std::memcpy(&transfer, body.data(), sizeof transfer);
    return transfer.from < kAccounts && transfer.to < kAccounts;
  }
  static std::uint64_t hash_of(std::uint32_t account, const u64le& balance) {
    return annulus::hash_bytes(std::as_bytes(std::span(&balance, 1)), account);
  }
  annulus::ContentHash hash_of_book() const {
    annulus::ContentHash hash;
    for (std::uint32_t i = 0; i < kAccounts; ++i) hash.add(hash_of(i, book().balance[i]));
    return hash;
  }
  void set(std::uint32_t account, std::uint64_t balance) {
    u64le& place = book().balance[account];
    hash_.remove(hash_of(account, place));
    place = balance;
    hash_.add(hash_of(account, place));
  }
  Book& book() { return *reinterpret_cast<Book*>(segments_.at(kBook)); }
  const Book& book() const { return *reinterpret_cast<const Book*>(segments_.at(kBook)); }

  annulus::SegmentStore segments_;
  annulus::ContentHash hash_;
};

int fail(const std::string& what) {
  std::fprintf(stderr, "error: %s\n", what.c_str());
  return 1;
}

/// The client: transfers `amount`, `times` times, each of them once whatever fails meanwhile.
int transfer(const std::vector<std::string>& arguments) {
  if (arguments.size() < 4) return fail("usage: accounts transfer CONFIG FROM TO AMOUNT [TIMES]");
  const auto number = [&](std::size_t i) {
    return std::strtoull(arguments[i].c_str(), nullptr, 10);
  };
  const auto cluster = annulus::RemoteCluster::open(arguments[0]);
  if (!cluster) return fail(cluster.error().message);
  const auto service = cluster.value()->service("accounts");
  if (!service) return fail(service.error().message);
  const auto client = cluster.value()->make_blocking_client();
  if (!client) return fail(client.error().message);

  const Transfer command{static_cast<std::uint32_t>(number(1)),
                         static_cast<std::uint32_t>(number(2)), number(3)};
  Balances now{};
  for (std::uint64_t left = arguments.size() > 4 ? number(4) : 1; left > 0; --left) {
    const auto reply = client.value()->call(*service, 0, std::as_bytes(std::span(&command, 1)));
    if (!reply) return fail(reply.error().message);
    if (reply->status != CommandStatus::kOk || reply->bytes.size() != sizeof now) {
      return fail(std::string("not transferred: ") + to_string(reply->status));
    }
    std::memcpy(&now, reply->bytes.data(), sizeof now);
  }
  std::printf("account %s has %llu, account %s has %llu\n", arguments[1].c_str(),
              static_cast<unsigned long long>(now.from), arguments[2].c_str(),
              static_cast<unsigned long long>(now.to));
  return 0;
}

/// What `accounts bench workload` sends.
std::vector<std::byte> sample(std::uint64_t number) {
  const Transfer command{static_cast<std::uint32_t>(number % kAccounts),
                         static_cast<std::uint32_t>((number + 1) % kAccounts), 1};
  const auto bytes = std::as_bytes(std::span(&command, 1));
  return {bytes.begin(), bytes.end()};
}

}  // namespace

int main(int argc, char** argv) {
  const annulus::ServiceMaker accounts{
      .name = "accounts",
      .make = [](const auto& setup) { return std::make_unique<Accounts>(setup); },
      .sample = sample};
  return annulus::main(argc, argv, {accounts},
                       {annulus::command("transfer", "CONFIG FROM TO AMOUNT [TIMES]", transfer)});
}
