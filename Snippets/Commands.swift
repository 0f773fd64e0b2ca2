// Redis commands, transactions and Pub/Sub from Swift.

import Grepvine

let configuration = GrepvineClientConfiguration(
    seeds: [GrepvineAddress(host: "127.0.0.1", port: 7946)])

try await withGrepvineClient(configuration) { client in
    try await client.execute(["HSET", "stock", "lamps", 12, "desks", 3])
    let lamps = try await client.execute(["HINCRBY", "stock", "lamps", -1]).integer
    let desks = try await client.execute(["HGET", "stock", "desks"], isReadOnly: true).text
    print(lamps ?? 0, desks ?? "none")

    let keys = ["stock", "jobs"]
    try await client.execute(["DEL"] + keys)

    let replies = try await client.execute(transaction: [
        ["HSET", "job:8", "state", "waiting"],
        ["RPUSH", "jobs", "job:8"],
    ])
    for case .failure(let error) in replies { print(error) }

    let news = try await client.subscribe(to: ["news"])
    try await client.publish("the shop is open", to: "news")
    for try await message in news {
        print(message.channel, message.text ?? "not text")
        break
    }

    for try await message in try await client.subscribe(toPatterns: ["shop.*"]) {
        print(message.channel)
    }
}
