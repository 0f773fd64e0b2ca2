// Searches all documents in the cluster and prints hits as they arrive.

import GrepvineClient

let configuration = GrepvineClientConfiguration(seeds: [
    GrepvineAddress(host: "127.0.0.1", port: 7946)
])

try await withClient(configuration) { client in
    let query = GrepQuery("error|warning", keyPrefix: "logs/")
    for try await hit in client.grep(query).hits {
        for line in hit.lines {
            print("\(hit.key):\(line.number):\(line.text)")
        }
    }

    var errors = GrepQuery("error", keyPrefix: "logs/")
    errors.filter.excluded = ["healthcheck"]
    errors.filter.newerThan = .seconds(900)
    print(try await client.grep(errors).total())
    for group in try await client.grep(errors).counts(by: .jsonPath("$.status")) {
        print(group.count, group.text)
    }
    (errors.order, errors.limit) = (.newestFirst, 20)
    for try await hit in client.grep(errors).hits { print(hit.time, hit.key) }

    errors.timeField = "ts"
    errors.fields = ["status", "user.id"]
    for try await hit in client.grep(errors).hits { print(hit.time, hit.lines[0].text) }

    var paged = GrepQuery("timeout")
    paged.limit = 100
    var cursor: String?
    repeat {
        for try await event in client.grep(paged, after: cursor) {
            switch event {
            case .hit(let hit): print(hit)
            case .summary(let summary):
                if !summary.isComplete { print("warning: \(summary)") }
                cursor = summary.cursor
            }
        }
    } while cursor != nil

    for try await key in client.keys(withPrefix: "logs/2026-") {
        print(key)
    }
}
