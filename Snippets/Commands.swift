// Redis commands, transactions, collections and Pub/Sub from Swift.

import GrepvineClient

let configuration = GrepvineClientConfiguration(
    seeds: [GrepvineAddress(host: "127.0.0.1", port: 7946)])

try await withClient(configuration) { client in
    let stock = client.hash(at: "stock")
    try await stock.set(["lamps": "12", "desks": "3"])
    try await stock.increment("lamps", by: -1)

    let visitors = client.set(at: "visitors")
    try await visitors.insert(["ada", "grace"])

    let scores = client.sortedSet(at: "scores")
    try await scores.increment("ada", by: 2.5)
    for (member, score) in try await scores.members(at: 0..<10, descending: true) {
        print(member, score)
    }

    let length = try await client.execute(["RPUSH", "jobs", "resize:7"]).integer
    print(length ?? 0)

    let replies = try await client.execute(transaction: [
        ["HSET", "job:8", "state", "waiting"],
        ["RPUSH", "jobs", "job:8"],
    ])
    for case .failure(let failure) in replies { print(failure) }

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
