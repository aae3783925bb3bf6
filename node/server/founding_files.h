// The files `token` and `founders` in an acceptor's directory (consensus/membership/founding.h).
// Every change is durable when the function returns.
#pragma once

#include <cstdint>
#include <optional>

#include "consensus/wire/founding_messages.h"
#include "dataplane/result.h"
#include "node/config.h"

namespace annulus::tools {

/// Returns the stored token, or stores a new one if none can be read.
Result<std::uint64_t> ensure_token(const NodeConfig& acceptor);
Status erase_token(const NodeConfig& acceptor);

Status write_founders(const NodeConfig& acceptor, std::uint64_t cluster,
                      const consensus::Founders& founders);
/// Returns nothing if the file is missing or of another cluster. Loss or damage is safe, because
/// it can only make a late founder join as a new member.
std::optional<consensus::Founders> read_founders(const NodeConfig& acceptor, std::uint64_t cluster);
Status erase_founders(const NodeConfig& acceptor);

}  // namespace annulus::tools
