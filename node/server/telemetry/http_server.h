// The HTTP server of the metrics port, on libmicrohttpd. It runs in its owner's poll loop and never
// waits for a client. It answers one GET or HEAD on each connection. When it has too many
// connections it closes an old one, so that silent and slow clients cannot lock others out.
#pragma once

#include <chrono>
#include <cstddef>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "dataplane/result.h"

struct MHD_Connection;
struct MHD_Daemon;

namespace annulus::tools {

struct HttpResponse {
  std::string body;
  std::string content_type = "text/plain";
  unsigned status = 200;
};

/// One thread.
class HttpServer {
 public:
  /// A proxy in the same process leaves file descriptors for this many.
  static constexpr std::size_t kConnectionsMax = 32;
  /// A client has this long to send its request, and as long again to take the response.
  static constexpr std::chrono::seconds kTimeout{5};

  using Handler = std::function<HttpResponse(const std::string& path, const std::string& query)>;

  static Result<std::unique_ptr<HttpServer>> start(Handler handler);
  HttpServer(const HttpServer&) = delete;
  HttpServer& operator=(const HttpServer&) = delete;
  ~HttpServer();

  /// Takes some of the connections that wait at a non-blocking listening socket.
  void accept_from(int listener);
  /// Continues all exchanges. Call it when descriptor() is readable, and at the deadline().
  void poll();
  int descriptor() const;
  std::chrono::steady_clock::time_point deadline() const;

 private:
  struct Client {
    MHD_Connection* connection = nullptr;
    std::chrono::steady_clock::time_point deadline;
    bool is_answered = false;
  };
  struct Callbacks;

  explicit HttpServer(Handler handler) : handler_(std::move(handler)) {}
  bool has_work() const;
  bool respond(MHD_Connection* connection, const std::string& method, const std::string& path);
  void evict_one();

  const Handler handler_;
  MHD_Daemon* daemon_ = nullptr;
  std::vector<Client> clients_;  // The oldest comes first.
};

}  // namespace annulus::tools
