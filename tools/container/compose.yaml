# Three servers with disks, a secret and a password; see docs/operating/containers.md.
name: annulus

x-container: &container
  image: localhost/annulus
  pull_policy: never
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-server: &server
  <<: *container
  # A server plans its threads for all the CPUs that it may use, and these three share a machine.
  cpus: 2
  restart: unless-stopped

# The servers cannot write beside the configuration. This step therefore notes there that a server
# has had its volume, so that empty volumes never create the cluster a second time.
x-prepare: &prepare
  <<: *container
  depends_on:
    init: {condition: service_completed_successfully}

services:
  # This writes the configuration, the secret and the password at the first start. The
  # default memory limit would suit a server that has the machine to itself.
  init:
    <<: *container
    entrypoint: [sh, -c]
    command: ["test -e cluster.toml || annulus init server1 server2 server3 --dir . --memory-mb 512"]
    volumes: ["config:/etc/annulus"]

  prepare1:
    <<: *prepare
    command: [prepare, --config, cluster.toml, --name, server1]
    volumes: ["config:/etc/annulus", "data1:/var/lib/annulus"]

  prepare2:
    <<: *prepare
    command: [prepare, --config, cluster.toml, --name, server2]
    volumes: ["config:/etc/annulus", "data2:/var/lib/annulus"]

  prepare3:
    <<: *prepare
    command: [prepare, --config, cluster.toml, --name, server3]
    volumes: ["config:/etc/annulus", "data3:/var/lib/annulus"]

  server1:
    <<: *server
    command: [node, --config, cluster.toml, --name, server1, --auto]
    depends_on:
      prepare1: {condition: service_completed_successfully}
    volumes: ["config:/etc/annulus:ro", "data1:/var/lib/annulus"]
    ports: ["127.0.0.1:6379:6379", "127.0.0.1:9464:9464"]

  server2:
    <<: *server
    command: [node, --config, cluster.toml, --name, server2, --auto]
    depends_on:
      prepare2: {condition: service_completed_successfully}
    volumes: ["config:/etc/annulus:ro", "data2:/var/lib/annulus"]
    ports: ["127.0.0.1:6380:6379", "127.0.0.1:9465:9464"]

  server3:
    <<: *server
    command: [node, --config, cluster.toml, --name, server3, --auto]
    depends_on:
      prepare3: {condition: service_completed_successfully}
    volumes: ["config:/etc/annulus:ro", "data3:/var/lib/annulus"]
    ports: ["127.0.0.1:6381:6379", "127.0.0.1:9466:9464"]

volumes:
  config:
  data1:
  data2:
  data3:
