#include "node/server/telemetry/http_server.h"

#include <microhttpd.h>
#include <sys/socket.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

namespace annulus::tools {
namespace {

/// It limits the headers of a request. Browsers send the cookies of all ports of a host.
constexpr std::size_t kHttpConnectionBytes = 128 << 10;
/// The library takes one step of each exchange in a run, and a request needs a few steps.
constexpr int kHttpRunsPerPoll = 4;

MHD_Result append_argument(void* query, MHD_ValueKind, const char* key, const char* value) {
  std::string& text = *static_cast<std::string*>(query);
  text.append(text.empty() ? "" : "&").append(key);
  if (value != nullptr) text.append("=").append(value);
  return MHD_YES;
}

/// The library owns the socket, and closes it when it finds that it has been shut down.
void disconnect(MHD_Connection* connection) {
  shutdown(MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd,
           SHUT_RDWR);
}

}  // namespace

struct HttpServer::Callbacks {
  static MHD_Result on_request(void* server, MHD_Connection* connection, const char* path,
                               const char* method, const char*, const char*, std::size_t*, void**) {
    return static_cast<HttpServer*>(server)->respond(connection, method, path) ? MHD_YES : MHD_NO;
  }

  static void on_connection(void* server, MHD_Connection* connection, void**,
                            MHD_ConnectionNotificationCode event) {
    std::vector<Client>& clients = static_cast<HttpServer*>(server)->clients_;
    if (event == MHD_CONNECTION_NOTIFY_STARTED) {
      clients.push_back({connection, std::chrono::steady_clock::now() + kTimeout});
    } else {
      std::erase_if(clients, [&](const Client& each) { return each.connection == connection; });
    }
  }
};

Result<std::unique_ptr<HttpServer>> HttpServer::start(Handler handler) {
  std::unique_ptr<HttpServer> server(new HttpServer(std::move(handler)));
  server->daemon_ = MHD_start_daemon(
      MHD_USE_EPOLL | MHD_USE_NO_LISTEN_SOCKET, 0, nullptr, nullptr, &Callbacks::on_request,
      server.get(), MHD_OPTION_NOTIFY_CONNECTION, &Callbacks::on_connection, server.get(),
      MHD_OPTION_CONNECTION_MEMORY_LIMIT, kHttpConnectionBytes, MHD_OPTION_END);
  if (server->daemon_ != nullptr) return server;
  return Error{std::string("cannot start the HTTP server of the metrics port (") +
               std::strerror(errno) + "); raise the limit of open files"};
}

HttpServer::~HttpServer() {
  if (daemon_ != nullptr) MHD_stop_daemon(daemon_);
}

/// The library could accept by itself, but at its limit it would keep new clients waiting.
void HttpServer::accept_from(int listener) {
  for (std::size_t i = 0; i < kConnectionsMax; ++i) {
    sockaddr_storage peer{};
    auto* const address = reinterpret_cast<sockaddr*>(&peer);
    socklen_t length = sizeof peer;
    const int client = accept4(listener, address, &length, SOCK_CLOEXEC | SOCK_NONBLOCK);
    if (client < 0) {
      if (errno == EMFILE) evict_one();
      return;
    }
    if (clients_.size() >= kConnectionsMax) evict_one();
    MHD_add_connection(daemon_, client, address, length);  // It closes the socket if it fails.
    poll();
  }
}

/// Closes the oldest of the clients that have a response, or of those that have none, whichever are
/// more. So neither kind can push out all of the other.
void HttpServer::evict_one() {
  const auto answered = std::ranges::count(clients_, true, &Client::is_answered);
  const auto oldest =
      std::ranges::find(clients_, 2 * answered > std::ssize(clients_), &Client::is_answered);
  if (oldest == clients_.end()) return;
  disconnect(oldest->connection);
  clients_.erase(oldest);
}

void HttpServer::poll() {
  for (int run = 0; run < kHttpRunsPerPoll && (run == 0 || has_work()); ++run) MHD_run(daemon_);
  // The library's own timeout would begin again with every byte that a client sends or takes.
  const auto now = std::chrono::steady_clock::now();
  std::erase_if(clients_, [now](const Client& client) {
    if (now >= client.deadline) disconnect(client.connection);
    return now >= client.deadline;
  });
}

int HttpServer::descriptor() const {
  return MHD_get_daemon_info(daemon_, MHD_DAEMON_INFO_EPOLL_FD)->epoll_fd;
}

bool HttpServer::has_work() const {
  MHD_UNSIGNED_LONG_LONG wait_ms = 0;
  return MHD_get_timeout(daemon_, &wait_ms) == MHD_YES && wait_ms == 0;
}

std::chrono::steady_clock::time_point HttpServer::deadline() const {
  if (has_work()) return std::chrono::steady_clock::now();
  auto earliest = std::chrono::steady_clock::time_point::max();
  for (const Client& client : clients_) earliest = std::min(earliest, client.deadline);
  return earliest;
}

bool HttpServer::respond(MHD_Connection* connection, const std::string& method,
                         const std::string& path) {
  const auto client = std::ranges::find(clients_, connection, &Client::connection);
  if (client == clients_.end()) return false;  // It has been disconnected.
  std::string query;
  MHD_get_connection_values(connection, MHD_GET_ARGUMENT_KIND, append_argument, &query);
  HttpResponse answer = method == MHD_HTTP_METHOD_GET || method == MHD_HTTP_METHOD_HEAD
                            ? handler_(path, query)
                            : HttpResponse{.body = "This port is read-only. Use GET or HEAD.\n",
                                           .status = MHD_HTTP_METHOD_NOT_ALLOWED};
  *client = {connection, std::chrono::steady_clock::now() + kTimeout, true};
  const std::unique_ptr<MHD_Response, decltype(&MHD_destroy_response)> response(
      MHD_create_response_from_buffer(answer.body.size(), answer.body.data(),
                                      MHD_RESPMEM_MUST_COPY),
      MHD_destroy_response);
  if (response == nullptr) return false;
  MHD_add_response_header(response.get(), MHD_HTTP_HEADER_CONTENT_TYPE,
                          answer.content_type.c_str());
  MHD_add_response_header(response.get(), MHD_HTTP_HEADER_ALLOW, "GET, HEAD");
  MHD_add_response_header(response.get(), MHD_HTTP_HEADER_CONNECTION, "close");
  return MHD_queue_response(connection, answer.status, response.get()) == MHD_YES;
}

}  // namespace annulus::tools
