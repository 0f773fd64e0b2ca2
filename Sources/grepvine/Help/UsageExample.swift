import GrepvineReports
import GrepvineTools

extension Command {
    /// The examples, for help and the manual page, that run this command and not a subcommand.
    var examples: [(line: String, explanation: String)] {
        let subcommands = subcommands
        return Self.allExamples.map { (line: $0.key, explanation: $0.value) }.filter { line, _ in
            func begins(with command: Command) -> Bool { "\(line) ".hasPrefix("\(command.name) ") }
            return begins(with: self) && !subcommands.contains(where: begins)
        }
    }

    /// The flags shown by `--help`; empty if the command has so few that all are shown.
    var commonFlags: [Setting] {
        if let flags = Self.allCommonFlags[name] { return flags }
        guard settings.count > 16 else { return [] }
        return settings.filter { $0.section != .security || $0 == .tlsDir }
    }

    private static let allCommonFlags: [String: [Setting]] = [
        "serve": [
            .nodeName, .listen, .port, .respPort, .httpPort, .seeds, .expect, .data, .maxMemory,
            .eviction, .tlsDir, .insecure, .config,
        ],
        "dev": [.nodeCount, .secure, .port, .respPort, .httpPort, .replicas, .maxMemory],
        "config check": [.config, .data, .tlsDir],
        "ready": [.readyWait, .config, .httpPort, .tlsDir],
        "config show": [.server, .json, .config],
        "user add": [
            .role, .rolePrefixes, .rules, .newPasswordFile, .certificateOnly, .server, .tlsDir,
        ],
        "token create": [.role, .rolePrefixes, .tokenLifetime, .comment, .json, .server, .tlsDir],
        "grep": [
            .grep(.ignoreCase), .grep(.fixed), .lineNumber, .grep(.count), .grep(.files),
            .grep(.context), .grep(.prefix), .grep(.glob), .grep(.jsonPath), .grep(.newerThan),
            .grep(.limit), .json, .grep(.and), .grep(.not), .grep(.sortReverse), .grep(.total),
            .grep(.countBy), .grep(.database), .follow, .delete, .server,
        ],
        "import": [
            .addedPrefix, .keyField, .numericColumns, .importTTL, .consistency, .restart, .from,
            .migrationOverwrite,
            .migrationDryRun, .json, .server, .tlsDir,
        ],
        "bench": [.mode, .clients, .benchRate, .benchKeys, .seconds, .benchPatterns, .server],
    ]

    /// The arguments after `grepvine` in shell syntax, with an explanation. An argument that
    /// contains spaces is single-quoted.
    private static let allExamples: KeyValuePairs<String, String> = [
        "serve": "start a single-node cluster",
        "serve --name a --listen a --expect 3 --seeds a,b,c --tls-dir certs":
            "start the first of three nodes; give the others the same seeds",
        "dev": "run three nodes on loopback until Ctrl-C",
        "dev --nodes 5 --port 9000": "run five nodes on ports 9000 to 9004",
        "dev --secure": "try TLS and tokens with temporary certificates",
        "load docs/ README.md": "load README.md and all files under docs/",
        "load /srv/wiki --strip /srv/ --prefix en:":
            "store /srv/wiki/home under the key en:wiki/home, and so on",
        "grep -i 'time.?out' --prefix logs/": "search keys that begin with logs/, ignoring case",
        "grep -l sku --json-path '$.price > 5' --json-path '$.active == true'":
            "list the keys of matching JSON documents that satisfy both conditions",
        "grep error --not debug --sortr time --limit 20 --timestamps":
            "print the last 20 errors with their times",
        "grep --count-by '$.status'": "count the JSON documents of each status",
        "grep --follow error --prefix logs/": "keep printing matches as they are written",
        "grep -F user-4711 --prefix logs/ --delete":
            "count the matching documents, ask, and delete them",
        "watch users/ --values": "print each change under users/ until Ctrl-C",
        "watch --existing --once --json --cursor-file sync.cursor":
            "print all keys in the first run, and the changes since then in each later one",
        "mcp": "let an agent search and read the local cluster",
        "mcp --write --server a,b,c --tls-ca ca.pem --token-file agent.token":
            "also let it change the keys that its token allows",
        "jobs": "list the running and the recently finished jobs",
        "jobs --json": "print one JSON object for each job",
        "jobs list": "list the running and the recently finished jobs",
        "jobs show 5f3a9c01d2e4": "show the progress on each node",
        "jobs cancel 5f3a9c01d2e4": "stop a job",
        "compact": "finish an erasure on all nodes",
        "jobs wait 5f3a9c01d2e4 --timeout 10m": "wait for at most ten minutes",
        "keys --prefix users/": "list the keys that begin with users/",
        "keys -g '*.json' --count": "count the keys that match a glob",
        "inspect /var/lib/grepvine": "verify a node's write-ahead log and print one line per file",
        "backup create /backups/monday": "back up the cluster while it keeps serving requests",
        "backup verify /backups/monday": "exit with code 0 if the backup is valid",
        "backup list /backups": "show the start time, state and size of each backup",
        "import orders.ndjson --prefix orders/ --key id":
            "store each line under its id; run it again to resume",
        "import orders.csv --key id --numeric total": "store each row of a table as an object",
        "import - --prefix logs/ --ttl 7d": "read standard input, generate keys",
        "import --from redis://10.0.0.5:6379": "copy a Redis server or cluster",
        "export orders.ndjson --prefix orders/": "save keys, values and expiry",
        "export --documents --prefix logs/": "print only the JSON documents",
        "restore /backups/monday --server 10.0.0.9": "restore into a new, empty cluster",
        "get greeting": "print the exact bytes of the value",
        "set greeting hello --ttl 10m": "set a value that expires in ten minutes",
        "set report @report.json --type json": "store the contents of a file as JSON",
        "set listing -": "read the value from standard input",
        "del greeting": "delete one key",
        "del --prefix sessions/ --yes": "delete all keys that begin with sessions/",
        "ttl greeting": "print the remaining seconds, or `never`",
        "expire greeting 10m": "expire the key in ten minutes",
        "expire greeting never": "remove the key's expiry",
        "lock nightly-report -- make report": "run the job on only one machine at a time",
        "lock --wait 0s nightly-report -- make report":
            "exit immediately if another client holds the lock",
        "leases": "list the locks that are held",
        "leases break nightly-report": "stop the holder's job, and wait for the lock to be free",
        "status --server 10.0.0.1": "exit with code 0 if the cluster is healthy",
        "members": "list the members as seen by the first node that replies",
        "topology": "show each member's share of the partitions",
        "topology --wait --timeout 1h": "wait until a new node has its data",
        "topology plan": "show what admitting the waiting nodes would move",
        "topology plan leave n4": "show where the partitions of n4 would go",
        "topology apply --wait": "admit the waiting nodes and show the progress",
        "topology abort --wait": "go back to the members before the change",
        "leave n4 n5": "drain and stop two members in one rebalance",
        "remove n4": "give up a member whose machine is lost",
        "check --safe-to-stop n2": "exit with code 0 if n2 can be restarted now",
        "top --prefix user:": "rank the keys that begin with user:",
        "stats logs/": "count the keys that begin with logs/",
        "explain greeting": "show the key's owners, preferred owner first",
        "repair --watch": "repair and wait until all reachable replicas are in sync",
        "await-sync --timeout 5m": "wait before stopping the next node in a rolling upgrade",
        "config show --port 9000": "show the settings that `serve --port 9000` would use",
        "config show --server 10.0.0.1": "show the settings of a running node",
        "config check --config grepvine.json": "test a file before a restart",
        "ready --config grepvine.json --wait 5m": "wait for a restarted node",
        "config list": "show the cluster's settings",
        "config set eviction s3fifo": "let all nodes evict at their memory limit",
        "config set weight.a 200": "give node a twice the usual share of the keys",
        "rule set logs/ --ttl 7d --schema log.json": "check logs, and keep them for a week",
        "rule list --json": "print all rules with their schemas",
        "rule show logs/web/1": "show what applies to this key",
        "rule delete logs/": "stop checking and expiring new logs",
        "certs create tls --hosts a,b,c": "prepare a cluster of three machines",
        "certs client tls alice --expires 90d": "write tls/client-alice.pem",
        "certs renew tls": "extend the certificates by a year from now",
        "certs renew tls --hosts a,b,c,d": "certify a fourth machine as well",
        "user add app --role write --prefix app/": "ask for the new user's password",
        "user add alice --role admin --certificate-only": "for a certificate from certs client",
        "user list": "show each user's rules",
        "user remove app": "remove the user on all nodes",
        "token create --role read --prefix team/ --expires 30d":
            "let the holder read and grep the keys under team/",
        "token list": "show each token's ID and rules",
        "token revoke 5f0c2a9e41d7b386": "revoke it on all nodes",
        "keyring generate": "print a new key; store it in a file that only you can read",
        "keyring list": "show the key IDs on each node",
        "keyring add @next.key --gossip-key-file gossip.key":
            "rotation step 1: install the new key",
        "keyring use aeadffd4 --gossip-key-file gossip.key":
            "rotation step 2: make the new key primary",
        "keyring remove e59470e7 --gossip-key-file next.key": "rotation step 3: remove the old key",
        "chaos set --drop 10% --delay 20ms --for 30s":
            "simulate a slow, lossy network for 30 seconds",
        "chaos partition --peer n3 --for 30s": "block traffic to and from n3 for 30 seconds",
        "chaos show": "list the active faults",
        "chaos heal": "remove all faults",
        "bench": "compare proxy and direct routing on a cluster",
        "bench --clients 8 --rate 5000": "compare only latency, at 5,000 calls a second",
        "version": "print the version",
        "man > grepvine.1": "write a file to view with `man -l`",
        "completion bash > grepvine": "write a script for bash-completion",
    ]
}
