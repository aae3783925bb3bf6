#include "recovery/store/state_file.h"

#include <algorithm>
#include <array>
#include <cstring>
#include <utility>

#include "recovery/import/old_checkpoint.h"

namespace annulus::recovery {
namespace {

using HeadBlock = std::array<std::byte, kBlockBytes>;

const HeadPrefix& prefix_of(const HeadBlock& block) {
  return *reinterpret_cast<const HeadPrefix*>(block.data());
}

Status expect_own(const Disk& disk, const HeadPrefix& head, const CheckpointIdentity& identity) {
  if (head.cluster == identity.cluster && head.node == raw(identity.node)) return {};
  const std::string whose =
      head.cluster != identity.cluster
          ? " of another cluster, or one with other 'partitions' or 'hash_tags'"
          : ", and this is replica " + std::to_string(raw(identity.node));
  return Error{disk.name() + ": holds the state of replica " + std::to_string(head.node) + whose +
               "; give each replica a 'directory' of its own, and do not change 'joins' after the "
               "first start. If another replica has the state, move the file away, and this "
               "replica will fetch the state"};
}

/// The result is empty if the root is intact, and otherwise says what is damaged.
Result<std::string> read_root(Disk& disk, const RootHead& head,
                              const statemachine::UnitTable& units, Catalog& catalog,
                              FoundRoot& root) {
  if (head.index.bytes > kExtentBytesMax) return std::string("its index is too long");
  const Io index = read_now(disk, head.index);
  const auto listed = index.content(head.index);
  if (!listed) return listed.error().message;
  auto parts = CatalogReader::parse_index(*listed);
  if (!parts) return parts.error().message;
  CatalogReader reader(units);
  for (const Extent& part : *parts) {
    const Io io = read_now(disk, part);
    const auto bytes = io.content(part);
    if (!bytes) return bytes.error().message;
    if (Status added = reader.add(part, *bytes); !added) return added.error();
  }
  catalog = reader.take(consensus::Instance{head.prefix.instance.get()}, head.order_bytes);
  root = {.head = head, .parts = std::move(parts).value()};
  root.parts.push_back(head.index);
  return std::string();
}

}  // namespace

OpenedFile empty_file(std::unique_ptr<Disk> disk, const CheckpointIdentity& identity,
                      std::uint32_t units) {
  OpenedFile file{.disk = std::move(disk), .catalog = Catalog(units)};
  file.root.head.prefix = {.magic = kCheckpointMagic,
                           .copy = 1,
                           .cluster = identity.cluster,
                           .node = raw(identity.node)};
  return file;
}

std::optional<Catalog> read_previous_root(Store& store, const statemachine::UnitTable& units) {
  Disk& disk = store.disk().disk();
  HeadBlock block;
  const auto found = read_head(disk, store.head().prefix.copy == 0 ? 1 : 0, block);
  if (!found || *found != HeadState::kValid || prefix_of(block).version != kCheckpointVersion) {
    return {};
  }
  Catalog catalog(units.count());
  FoundRoot root;
  const auto damage =
      read_root(disk, *reinterpret_cast<const RootHead*>(block.data()), units, catalog, root);
  return damage && damage->empty() ? std::optional(std::move(catalog)) : std::nullopt;
}

Result<OpenedFile> open_state_file(std::unique_ptr<Disk> disk, const CheckpointIdentity& identity,
                                   const StoreOptions& options, statemachine::Engine& engine) {
  if (Status attached = disk->attach({}); !attached) return attached.error();
  const std::string name = disk->name();
  OpenedFile file = empty_file(std::move(disk), identity, engine.storage().units.count());
  std::vector<HeadBlock> heads;
  bool is_used = false;
  for (std::uint32_t copy = 0; copy < 2; ++copy) {
    HeadBlock block;
    const auto found = read_head(*file.disk, copy, block);
    if (!found) return found.error();
    if (*found == HeadState::kDamaged) {
      options.tell("warning: " + name +
                   ": the head of a checkpoint is torn or damaged, and is ignored");
    }
    is_used |= *found != HeadState::kUnused;
    if (*found != HeadState::kValid) continue;
    if (Status own = expect_own(*file.disk, prefix_of(block), identity); !own) return own.error();
    heads.push_back(block);
  }
  std::ranges::sort(heads, std::greater(),
                    [](const HeadBlock& block) { return prefix_of(block).revision.get(); });
  bool is_found = false;
  for (auto block = heads.begin(); block != heads.end() && !is_found; ++block) {
    const HeadPrefix& head = prefix_of(*block);
    const auto damage =
        head.version <= kImportedVersionLast
            ? import_checkpoint(*file.disk, *block, options.partitions, engine, file.root)
            : read_root(*file.disk, *reinterpret_cast<const RootHead*>(&head),
                        engine.storage().units, file.catalog, file.root);
    const std::string which =
        name + ": the checkpoint of instance " + std::to_string(head.instance);
    // What is intact and does not fit is not given up: the replica would start without its state.
    if (!damage) {
      return Error{which + " does not fit this replica's services: " + damage.error().message +
                   ". Start it with the [[services]] and sizes that it had before"};
    }
    is_found = damage->empty();
    file.is_damaged |= !is_found;
    if (is_found) break;
    options.tell("warning: " + which + " is damaged; the replica looks for an older checkpoint (" +
                 *damage + ")");
  }
  if (!heads.empty()) file.root.head.prefix.revision = prefix_of(heads[0]).revision;
  // What is left of a damaged root may still be used, so it keeps its identity.
  if (!heads.empty() && prefix_of(heads[0]).version == kCheckpointVersion) {
    file.root.head.founding = reinterpret_cast<const RootHead*>(heads[0].data())->founding;
  }
  if (is_found) return file;
  if (is_used) {
    options.tell("warning: " + name +
                 ": it holds no intact checkpoint. The replica starts without one: it replays the "
                 "acceptors' logs, or fetches its state from another replica");
  }
  engine.record_from_start();
  return file;
}

}  // namespace annulus::recovery
