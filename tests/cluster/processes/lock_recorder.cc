// A library that lock_free.py preloads into servers. It makes the machine seem to have 16 CPUs, so
// that each stage gets a thread. While the file LOCK_RECORDER_SWITCH begins with '1', it appends a
// line "THREAD OBJECT OFFSET" to the file LOCK_RECORDER_LOG for each use of a mutex.
#include <dlfcn.h>
#include <fcntl.h>
#include <pthread.h>
#include <sched.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <unistd.h>

#include <array>
#include <atomic>
#include <cstdio>
#include <cstdlib>
#include <string_view>

namespace {

constexpr int kCpus = 16;
/// A stage that locks in every turn would otherwise fill the disk.
constexpr int kLinesPerThreadMax = 2'000;

std::atomic<const std::atomic<char>*> recording{nullptr};
int log_file = -1;
[[gnu::tls_model("initial-exec")]] thread_local bool is_in_record = false;
[[gnu::tls_model("initial-exec")]] thread_local int lines = 0;

[[gnu::constructor]] void open_files() {
  log_file = open(std::getenv("LOCK_RECORDER_LOG"), O_WRONLY | O_APPEND | O_CREAT, 0600);
  const int file = open(std::getenv("LOCK_RECORDER_SWITCH"), O_RDONLY);
  void* const mapped = mmap(nullptr, 1, PROT_READ, MAP_SHARED, file, 0);
  if (log_file < 0 || mapped == MAP_FAILED) std::abort();
  recording = static_cast<const std::atomic<char>*>(mapped);
}

void record(void* caller) {
  const std::atomic<char>* const flag = recording;
  if (flag == nullptr || *flag != '1' || is_in_record || lines == kLinesPerThreadMax) return;
  is_in_record = true;
  std::array<char, 16> thread{};
  prctl(PR_GET_NAME, thread.data());
  Dl_info object{};
  dladdr(caller, &object);
  std::array<char, 512> line{};
  const int bytes =
      std::snprintf(line.data(), line.size(), "%s %s %#tx\n", thread.data(), object.dli_fname,
                    static_cast<char*>(caller) - static_cast<char*>(object.dli_fbase));
  // The allocator's own locks are listed too, and must not crowd out the others.
  if (!std::string_view(object.dli_fname).contains("jemalloc")) ++lines;
  if (write(log_file, line.data(), static_cast<std::size_t>(bytes)) != bytes) std::abort();
  is_in_record = false;
}

using LockFunction = int (*)(pthread_mutex_t*);

int call_original(std::atomic<LockFunction>& original, const char* name, pthread_mutex_t* mutex) {
  if (original == nullptr) original = reinterpret_cast<LockFunction>(dlsym(RTLD_NEXT, name));
  return original.load()(mutex);
}

}  // namespace

extern "C" int pthread_mutex_lock(pthread_mutex_t* mutex) noexcept {
  static constinit std::atomic<LockFunction> original{nullptr};
  record(__builtin_return_address(0));
  return call_original(original, "pthread_mutex_lock", mutex);
}

extern "C" int pthread_mutex_trylock(pthread_mutex_t* mutex) noexcept {
  static constinit std::atomic<LockFunction> original{nullptr};
  record(__builtin_return_address(0));
  return call_original(original, "pthread_mutex_trylock", mutex);
}

extern "C" int sched_getaffinity(pid_t /*pid*/, std::size_t bytes, cpu_set_t* set) noexcept {
  CPU_ZERO_S(bytes, set);
  for (int cpu = 0; cpu < kCpus; ++cpu) CPU_SET_S(cpu, bytes, set);
  return 0;
}

/// The reported CPUs need not exist, so no thread is bound to one.
extern "C" int pthread_setaffinity_np(pthread_t /*thread*/, std::size_t /*bytes*/,
                                      const cpu_set_t* /*set*/) noexcept {
  return 0;
}
