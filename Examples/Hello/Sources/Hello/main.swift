import Grepvine

let node = GrepvineAddress(host: "127.0.0.1", port: 7946)

try await withGrepvineClient(.init(seeds: [node])) { client in
    try await client.strings.set("greeting", "hello")
    print(try await client.strings.get("greeting") ?? "nothing")
}
