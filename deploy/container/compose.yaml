# Three nodes on one machine, with TLS, authentication and encrypted gossip. Build the image first
# (see Containerfile), then:
#
#   docker compose up --detach --wait
#   docker compose run --rm cli status

name: grepvine

x-image: &image
  image: grepvine:${GREPVINE_VERSION:-0.3.0}
  # The image is built locally. A registry might have an unrelated image with this name.
  pull_policy: never
  read_only: true
  security_opt: ["no-new-privileges:true"]

x-node: &node
  <<: *image
  cap_drop: [ALL]
  depends_on:
    certs: { condition: service_completed_successfully }
  # A member that has left exits with 0. `always` and `unless-stopped` would make it join again.
  restart: on-failure:5
  stop_grace_period: 60s

x-settings: &settings
  # Give each deployment a name of its own, before its first start.
  GREPVINE_CLUSTER: compose-example
  GREPVINE_SEEDS: a,b,c
  GREPVINE_EXPECT: "3"
  GREPVINE_TLS_DIR: /certs
  GREPVINE_MAX_MEMORY: 256m

services:
  # Creates the certificates once. The nodes get neither the CA's key nor the administrator's.
  certs:
    <<: *image
    user: "0:0"
    network_mode: none
    healthcheck: { disable: true }
    volumes: ["admin:/admin", "certs:/certs"]
    entrypoint: [sh, -ec]
    command:
      - |
        test -e /admin/ca.pem || grepvine certs create /admin --hosts a,b,c
        cd /admin
        chown -R grepvine: .
        install -o grepvine -m 600 -t /certs ca.pem node.pem node-key.pem gossip.key

  a:
    <<: *node
    environment: { <<: *settings, GREPVINE_NAME: a, GREPVINE_ADVERTISE: a }
    volumes: ["data-a:/var/lib/grepvine", "certs:/certs:ro"]
    ports: ["127.0.0.1:7946:7946", "127.0.0.1:7379:7379", "127.0.0.1:8379:8379"]

  b:
    <<: *node
    environment: { <<: *settings, GREPVINE_NAME: b, GREPVINE_ADVERTISE: b }
    volumes: ["data-b:/var/lib/grepvine", "certs:/certs:ro"]
    ports: ["127.0.0.1:7947:7946", "127.0.0.1:7380:7379", "127.0.0.1:8380:8379"]

  c:
    <<: *node
    environment: { <<: *settings, GREPVINE_NAME: c, GREPVINE_ADVERTISE: c }
    volumes: ["data-c:/var/lib/grepvine", "certs:/certs:ro"]
    ports: ["127.0.0.1:7948:7946", "127.0.0.1:7381:7379", "127.0.0.1:8381:8379"]

  # The command line, logged in as the administrator. `up` does not start it.
  cli:
    <<: *image
    profiles: [tools]
    cap_drop: [ALL]
    healthcheck: { disable: true }
    environment: { GREPVINE_SERVER: "a,b,c", GREPVINE_TLS_DIR: /admin }
    volumes: ["admin:/admin:ro"]
    command: [status]

volumes:
  data-a:
  data-b:
  data-c:
  admin:
  certs:
