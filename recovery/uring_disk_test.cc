#include "recovery/uring_disk.h"

#include <gtest/gtest.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <csignal>
#include <cstddef>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <functional>
#include <thread>
#include <utility>
#include <vector>

#include "dataplane/cpus.h"
#include "dataplane/hash.h"
#include "recovery/log/acceptor_log.h"

namespace annulus::recovery {
namespace {

constexpr LogIdentity kLogIdentity{77, consensus::NodeId{3}, 5};

class UringDiskTest : public testing::Test {
 protected:
  void SetUp() override {
    // Where the build is: /tmp may be a tmpfs, without direct transfers.
    char name[] = "uring-disk-XXXXXX";
    ASSERT_NE(mkdtemp(name), nullptr);
    directory_ = name;
    path_ = directory_ + "/log";
  }
  void TearDown() override { std::filesystem::remove_all(directory_); }

  std::string directory_;
  std::string path_;
};

TEST_F(UringDiskTest, LogOutlivesItsProcessOnARealFile) {
  for (const SyncMethod sync :
       {SyncMethod::kWriteThrough, SyncMethod::kLinkedSync, SyncMethod::kSharedSync}) {
    auto disk = UringDisk::create(path_, 1u << 20, sync);
    ASSERT_TRUE(disk.ok()) << disk.error().message;
    ASSERT_TRUE(AcceptorLog::format(**disk, kLogIdentity).ok());
    dataplane::BufferPool pool(64, 65'536);
    for (std::uint64_t life = 1; life <= 3; ++life) {
      auto log = AcceptorLog::open(std::move(disk).value(), kLogIdentity, {});
      ASSERT_TRUE(log.ok()) << log.error().message;
      EXPECT_EQ((*log)->epoch(), life);
      EXPECT_EQ((*log)->recovered().accepted.size(), 10 * (life - 1));
      for (std::uint64_t i = 1; i <= 10; ++i) {
        consensus::Keep keep{.number = i,
                             .instance = Instance{10 * (life - 1) + i},
                             .ballot = consensus::Ballot{5},
                             .chosen_below = Instance{1},
                             .value = {{}, 0, consensus::kAllPartitions, 10'000},
                             .bytes = pool.allocate()};
        keep.bytes.truncate(keep.value.bytes);
        keep.value.content_hash = dataplane::hash_bytes(keep.bytes.bytes());
        (*log)->append({&keep, 1});
      }
      dataplane::TscClock clock;
      const Nanos end = clock.now() + 10 * kSecond;
      while ((*log)->poll(clock.now()).durable < 10) ASSERT_LT(clock.now(), end);
      log.value().reset();
      disk = UringDisk::open(path_, 1u << 20);
      ASSERT_TRUE(disk.ok()) << disk.error().message;
    }
  }
}

TEST_F(UringDiskTest, WritesThatShareASyncAreEachDoneOnce) {
  constexpr std::uint32_t kWrites = 200;
  constexpr std::uint32_t kAtOnce = 16;
  auto made = UringDisk::create(path_, std::uint64_t{kWrites} * kBlockBytes);
  ASSERT_TRUE(made.ok()) << made.error().message;
  Disk& disk = **made;
  const std::span memory(
      static_cast<std::byte*>(std::aligned_alloc(kBlockBytes, kBlockBytes * kAtOnce)),
      std::size_t{kBlockBytes} * kAtOnce);
  ASSERT_TRUE(disk.attach(memory).ok());
  std::uint32_t begun = 0;
  std::uint32_t ended = 0;
  std::array<bool, kAtOnce> busy{};
  dataplane::TscClock clock;
  for (const Nanos end = clock.now() + 30 * kSecond; ended < kWrites;) {
    ASSERT_LT(clock.now(), end);
    for (std::uint32_t i = 0; i < kAtOnce && begun < kWrites; ++i) {
      if (std::exchange(busy[i], true)) continue;
      std::byte* block = memory.data() + std::size_t{i} * kBlockBytes;
      std::memset(block, static_cast<int>(begun & 0xff), kBlockBytes);
      disk.start({true, i, std::uint64_t{begun++} * kBlockBytes, block, kBlockBytes});
    }
    disk.submit();
    std::array<TransferDone, Disk::kTransfersMax> done;
    for (const TransferDone& each : std::span(done).first(disk.done(done))) {
      EXPECT_EQ(each.result, kBlockBytes);
      EXPECT_TRUE(std::exchange(busy[each.token], false)) << "done twice";
      ++ended;
    }
  }
  std::vector<std::byte> block(kBlockBytes);
  for (std::uint32_t i = 0; i < kWrites; ++i) {
    ASSERT_TRUE(disk.read(std::uint64_t{i} * kBlockBytes, block).ok());
    EXPECT_EQ(block.front(), static_cast<std::byte>(i & 0xff));
    EXPECT_EQ(block.back(), static_cast<std::byte>(i & 0xff));
  }
  made.value().reset();
  std::free(memory.data());
}

TEST_F(UringDiskTest, NoTransferOutlivesItsDisk) {
  constexpr std::uint32_t kFileBytes = 4U << 20U;
  const Aligned memory = aligned(kFileBytes);
  std::memset(memory.get(), 7, kFileBytes);
  auto disk = UringDisk::create(path_, kFileBytes).value();
  ASSERT_TRUE(disk->attach({}).ok());
  disk->start({.data = memory.get(), .bytes = kFileBytes});
  disk->submit();
  disk.reset();
  EXPECT_EQ(memory.get()[kFileBytes - 1], std::byte{0});
}

TEST_F(UringDiskTest, TheKernelsWorkersRunOnTheSpareCpusOfTheThreadThatSubmits) {
  const dataplane::CpuList all = dataplane::cpus_of_this_thread();
  const Aligned block = aligned(kBlockBytes);
  const auto disk = UringDisk::create(path_, 1u << 20).value();
  ASSERT_TRUE(disk->attach({}).ok());
  std::vector<cpu_set_t> masks;
  std::thread([&] {
    ASSERT_TRUE(dataplane::pin_this_thread(all.back()));
    dataplane::set_spare_cpus({all.front()});
    disk->start({.data = block.get(), .bytes = kBlockBytes});
    disk->submit();
    std::array<TransferDone, Disk::kTransfersMax> done;
    while (disk->done(done) == 0) usleep(100);
    for (const auto& task : std::filesystem::directory_iterator("/proc/self/task")) {
      std::string name;
      std::ifstream(task.path() / "comm") >> name;
      if (name != "iou-wrk-" + std::to_string(gettid())) continue;
      sched_getaffinity(std::stoi(task.path().filename()), sizeof masks[0], &masks.emplace_back());
    }
  }).join();
  if (masks.empty()) GTEST_SKIP() << "This needs io_uring.";
  for (const cpu_set_t& mask : masks) {
    EXPECT_TRUE(CPU_COUNT(&mask) == 1 && CPU_ISSET(all.front(), &mask));
  }
}

TEST_F(UringDiskTest, SecondProcessIsRefused) {
  auto disk = UringDisk::create(path_, 1u << 20);
  ASSERT_TRUE(disk.ok());
  const auto again = UringDisk::open(path_, 1u << 20);
  ASSERT_FALSE(again.ok());
  EXPECT_NE(again.error().message.find("in use"), std::string::npos);
  EXPECT_TRUE(UringDisk::open_to_read(path_).ok());
}

TEST_F(UringDiskTest, FileGrowsAndNeverShrinks) {
  { ASSERT_TRUE(UringDisk::create(path_, 1u << 20).ok()); }
  { EXPECT_EQ((*UringDisk::open(path_, 2u << 20))->bytes(), 2u << 20); }
  { EXPECT_EQ((*UringDisk::open(path_, 1u << 20))->bytes(), 2u << 20); }
}

TEST_F(UringDiskTest, LongGrowingFileIsLengthenedAheadOfItsWrites) {
  constexpr std::uint64_t kAt = 32u << 20;
  const Aligned block = aligned(kBlockBytes);
  std::memset(block.get(), 7, kBlockBytes);
  const auto disk = UringDisk::open_growing(path_, kAt, 2 * kAt).value();
  ASSERT_TRUE(disk->attach({block.get(), kBlockBytes}).ok());
  disk->start({true, 5, kAt, block.get(), kBlockBytes});
  std::array<TransferDone, Disk::kTransfersMax> done;
  std::uint32_t count = 0;
  dataplane::TscClock clock;
  const Nanos end = clock.now() + 30 * kSecond;
  while (count == 0 || std::filesystem::file_size(path_) < kAt + kAt / 8) {
    ASSERT_LT(clock.now(), end);
    disk->submit();
    count += disk->done(done);
  }
  EXPECT_EQ(count, 1u);
  EXPECT_EQ(done[0].result, kBlockBytes);
  std::vector<std::byte> read(kBlockBytes);
  ASSERT_TRUE(disk->read(kAt, read).ok());
  EXPECT_EQ(read.back(), std::byte{7});
}

/// What `body` says in a process of its own, which may take rights away from itself.
std::string in_child(const std::function<std::string()>& body) {
  int ends[2];
  CHECK(pipe(ends) == 0);
  const pid_t child = fork();
  if (child == 0) {
    const std::string text = body();
    CHECK(write(ends[1], text.data(), text.size()) == static_cast<ssize_t>(text.size()));
    _exit(0);
  }
  close(ends[1]);
  std::string text(4096, '\0');
  text.resize(static_cast<std::size_t>(std::max<ssize_t>(read(ends[0], text.data(), 4096), 0)));
  close(ends[0]);
  waitpid(child, nullptr, 0);
  return text;
}

/// Lets a system call fail as a container's seccomp profile does.
bool forbid(long call, int error, std::uint32_t action = SECCOMP_RET_ERRNO) {
  std::array<sock_filter, 4> program{{
      BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(seccomp_data, nr)),
      BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, static_cast<std::uint32_t>(call), 0, 1),
      BPF_STMT(BPF_RET | BPF_K, action | static_cast<std::uint32_t>(error)),
      BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
  }};
  const sock_fprog filter{static_cast<unsigned short>(program.size()), program.data()};
  return prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0 &&
         prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter) == 0;
}

TEST_F(UringDiskTest, WhyThereIsNoRoomIsWhatTheSystemSays) {
  const auto said = [&](const std::function<bool()>& before) {
    return in_child([&] {
      if (!before()) return std::string("cannot be tested");
      const auto disk = UringDisk::create(path_, 4u << 20);
      return disk.ok() ? std::string("made") : disk.error().message;
    });
  };
  const std::string limited = said([] {
    const rlimit limit{1u << 20, 1u << 20};
    return signal(SIGXFSZ, SIG_IGN) != SIG_ERR && setrlimit(RLIMIT_FSIZE, &limit) == 0;
  });
  EXPECT_NE(limited.find("cannot get 4 MiB: File too large; raise"), std::string::npos) << limited;
  EXPECT_FALSE(std::filesystem::exists(path_));
  const std::string full = said([] { return forbid(SYS_fallocate, ENOSPC); });
  EXPECT_NE(full.find("No space left on device; make room for 4 MiB"), std::string::npos) << full;
  // Not every file system can take space without writing to it.
  EXPECT_EQ(said([] { return forbid(SYS_fallocate, EOPNOTSUPP); }), "made");
}

/// Writes a group of blocks, each filled with its number, and returns what went wrong.
std::string write_blocks(Disk& disk, std::byte* memory, std::uint32_t first, std::uint32_t count) {
  for (std::uint32_t i = first; i < first + count; ++i) {
    std::byte* const block = memory + std::size_t{i} * kBlockBytes;
    std::memset(block, static_cast<int>(i), kBlockBytes);
    disk.start({true, i, std::uint64_t{i} * kBlockBytes, block, kBlockBytes});
  }
  dataplane::TscClock clock;
  for (const Nanos end = clock.now() + 30 * kSecond; count != 0; usleep(1'000)) {
    if (clock.now() > end) return "a write never ends";
    disk.submit();
    std::array<TransferDone, Disk::kTransfersMax> done;
    for (const TransferDone& each : std::span(done).first(disk.done(done))) {
      if (each.result != kBlockBytes) return "a write gives " + std::to_string(each.result);
      --count;
    }
  }
  return "";
}

TEST_F(UringDiskTest, ThreadsTakeOverWhicheverCallIsRefused) {
  const auto said = [&](long call, int error) {
    return in_child([&] {
      const Aligned memory = aligned(std::size_t{Disk::kTransfersMax} * kBlockBytes);
      const auto disk = UringDisk::create(path_, 1u << 20).value();
      testing::internal::CaptureStderr();
      CHECK(forbid(call, error));
      const Status attached = disk->attach({});
      const std::string warning = testing::internal::GetCapturedStderr();
      if (!attached) return attached.error().message;
      return write_blocks(*disk, memory.get(), 0, Disk::kTransfersMax) + warning;
    });
  };
  for (const long call : {SYS_io_uring_setup, SYS_io_uring_register, SYS_io_uring_enter}) {
    const std::string refused = said(call, EPERM);
    EXPECT_TRUE(refused.starts_with("warning: io_uring is not available")) << refused;
    for (const char* part : {"Operation not permitted", "sysctl kernel.io_uring_disabled", "Docker",
                             "--security-opt seccomp="}) {
      EXPECT_NE(refused.find(part), std::string::npos) << part << " is not in: " << refused;
    }
  }
  EXPECT_NE(said(SYS_io_uring_setup, ENOSYS).find("built without it"), std::string::npos);
}

TEST_F(UringDiskTest, ThreadsReportNoWriteAsDoneWithoutItsSync) {
  constexpr std::uint32_t kWrites = 20;
  const auto failures = [&](SyncMethod sync, long failing_call) {
    const Aligned block = aligned(kBlockBytes);
    std::memset(block.get(), 7, kBlockBytes);
    const auto disk = UringDisk::create(path_, 1u << 20, sync).value();
    // If no write succeeds, a sync must have come before its write.
    if (failing_call == SYS_pwritev) CHECK(forbid(SYS_fdatasync, 0, SECCOMP_RET_KILL_PROCESS));
    CHECK(forbid(SYS_io_uring_setup, EPERM) && forbid(failing_call, EIO) && disk->attach({}).ok());
    alarm(30);
    for (std::uint32_t i = 0; i < kWrites; ++i) {
      disk->start({true, i, std::uint64_t{i} * kBlockBytes, block.get(), kBlockBytes});
    }
    std::uint32_t failed = 0;
    for (std::uint32_t ended = 0; ended < kWrites; usleep(1'000)) {
      disk->submit();
      std::array<TransferDone, Disk::kTransfersMax> done;
      for (const TransferDone& each : std::span(done).first(disk->done(done))) {
        ++ended;
        if (each.result == -EIO) ++failed;
      }
    }
    return std::to_string(failed);
  };
  for (const SyncMethod sync :
       {SyncMethod::kWriteThrough, SyncMethod::kLinkedSync, SyncMethod::kSharedSync}) {
    for (const long call : {SYS_fdatasync, SYS_pwritev}) {
      EXPECT_EQ(in_child([&] { return failures(sync, call); }), std::to_string(kWrites));
    }
  }
}

TEST_F(UringDiskTest, WritesSucceedWhenTheKernelGetsNoThreadForThem) {
  constexpr std::uint32_t kBlocks = 9;
  for (const SyncMethod sync :
       {SyncMethod::kWriteThrough, SyncMethod::kLinkedSync, SyncMethod::kSharedSync}) {
    const std::string outcome = in_child([&] {
      auto disk = UringDisk::create(path_, 1u << 20, sync);
      const Aligned memory = aligned(std::size_t{kBlocks} * kBlockBytes);
      const rlimit none{0, 0};
      constexpr uid_t kNobody = 65'534;  // The limit does not bind root.
      if (!disk.ok() || (getuid() == 0 && setuid(kNobody) != 0) ||
          setrlimit(RLIMIT_NPROC, &none) != 0 || !(*disk)->attach({}).ok()) {
        return std::string("cannot be tested");
      }
      const std::string alone = write_blocks(**disk, memory.get(), 0, 1);
      return alone.empty() ? write_blocks(**disk, memory.get(), 1, kBlocks - 1) : alone;
    });
    EXPECT_EQ(outcome, "");
    const auto disk = UringDisk::open_to_read(path_);
    std::vector<std::byte> block(kBlockBytes);
    for (std::uint32_t i = 0; i < kBlocks; ++i) {
      ASSERT_TRUE((*disk)->read(std::uint64_t{i} * kBlockBytes, block).ok());
      EXPECT_EQ(block.back(), static_cast<std::byte>(i));
    }
  }
}

TEST_F(UringDiskTest, AShortWriteIsContinuedWhereItEnded) {
  constexpr std::size_t kBlock = kBlockBytes;
  const std::string outcome = in_child([&] {
    const auto disk = UringDisk::open_growing(path_, 0, 1u << 20).value();
    const Aligned memory = aligned(5 * kBlock);
    for (int i = 0; i < 5; ++i) std::memset(memory.get() + i * kBlock, 'a' + i, kBlock);
    const iovec parts[] = {{memory.get() + 4 * kBlock, kBlock},
                           {memory.get() + 2 * kBlock, 2 * kBlock},
                           {memory.get(), 2 * kBlock}};
    // The limit cuts the first attempt short, in the middle of the second part.
    rlimit limit{2 * kBlock, 1u << 20};
    CHECK(signal(SIGXFSZ, SIG_IGN) != SIG_ERR && setrlimit(RLIMIT_FSIZE, &limit) == 0);
    CHECK(disk->attach({}).ok());
    alarm(30);
    disk->start({.write = true, .bytes = 5 * kBlockBytes, .parts = parts});
    disk->submit();
    while (std::filesystem::file_size(path_) == 0) usleep(1'000);
    usleep(100'000);
    limit.rlim_cur = limit.rlim_max;
    CHECK(setrlimit(RLIMIT_FSIZE, &limit) == 0);
    std::array<TransferDone, Disk::kTransfersMax> done;
    for (; disk->done(done) == 0; usleep(1'000)) disk->submit();
    std::string text = std::to_string(done[0].result / kBlockBytes);
    for (int i = 0; disk->read(i * kBlock, {memory.get(), kBlock}).ok(); ++i) {
      text += static_cast<char>(*memory);
    }
    return text;
  });
  EXPECT_EQ(outcome, "5ecdab");
}

TEST_F(UringDiskTest, MissingDirectoryIsExplained) {
  const auto disk = UringDisk::create(directory_ + "/none/log", 1u << 20);
  ASSERT_FALSE(disk.ok());
  EXPECT_NE(disk.error().message.find("'directory'"), std::string::npos);
}

}  // namespace
}  // namespace annulus::recovery
