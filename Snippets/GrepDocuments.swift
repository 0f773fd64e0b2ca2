// Searches all documents in the cluster and prints hits as they arrive.

import Grepvine

struct Product: Codable {
    var name: String
    var brand: String
    var price: Int
}

let configuration = GrepvineClientConfiguration(seeds: [
    GrepvineAddress(host: "127.0.0.1", port: 7946)
])

try await withGrepvineClient(configuration) { client in
    let logs = client.keyspace("logs/", of: String.self)
    for try await hit in logs.grep(GrepQuery("error|warning")).hits {
        for line in hit.lines {
            print("\(hit.key):\(line.number):\(line.text)")
        }
    }

    var errors = GrepQuery("error")
    errors.filter.excluded = ["healthcheck"]
    errors.filter.newerThan = .seconds(900)
    for group in try await logs.grep(errors).counts(by: .jsonPath("$.status")) {
        print(group.count, group.text)
    }
    errors.order = .newestFirst
    errors.limit = 20
    for try await hit in logs.grep(errors).hits { print(hit.time, hit.key) }

    errors.timeField = "ts"
    errors.fields = ["status", "user.id"]
    for try await hit in logs.grep(errors).hits { print(hit.time, hit.lines[0].text) }

    var paged = GrepQuery("timeout")
    paged.limit = 100
    repeat {
        for try await event in logs.grep(paged) {
            switch event {
            case .hit(let hit): print(hit)
            case .summary(let summary):
                if !summary.isComplete { print("warning: \(summary)") }
                paged.cursor = summary.cursor
            @unknown default: break
            }
        }
    } while paged.cursor != nil

    for try await id in logs.ids(prefix: "2026-") { print(id) }

    let products = client.keyspace("product:", of: Product.self, id: Int.self)
    let brand = "Lux"
    let cheap = try products.query("Lamp", where: ("brand", .equal, brand), ("price", .less, 50))
    var cursor: String?
    repeat {
        let page = try await products.page(matching: cheap, limit: 20, after: cursor)
        for (id, product) in page.values { print(id, product.name) }
        cursor = page.cursor
    } while cursor != nil

    for try await (id, product) in products.values(matching: "Lamp") {
        print(id, product.price)
    }

    let email = "ada+shop@example.org"
    var person = GrepQuery(email)
    person.options.ignoresCase = true
    let result = try await client.bytes.delete(matching: person, as: .literal)
    print("deleted \(result.deleted); \(result.unrecognizedValues) values may hide a match")

    try await products.delete(prefix: "")
}
