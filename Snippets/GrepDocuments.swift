// Searches all documents in the cluster and prints hits as they arrive.

import GrepvineClient

let configuration = GrepvineClientConfiguration(seeds: [
    GrepvineAddress(host: "127.0.0.1", port: 7946)
])

try await withClient(configuration) { client in
    var query = GrepQuery("error|warning")
    query.keyPrefix = Array("logs/".utf8)
    query.limit = 100

    do {
        // Leaving the loop, by `break` or by an error, stops the search on every node.
        for try await event in client.grep(query) {
            switch event {
            case .hit(let document):
                for line in document.lines where line.isMatch {
                    let text = String(decoding: line.text, as: UTF8.self)
                    print("\(document.key):\(line.number):\(text)")
                }
            case .summary(let summary) where summary.isComplete:
                print("complete: searched \(summary.documentsSearched) documents")
            case .summary(let summary):
                print("\(summary.missingPartitions) of 1,024 partitions were not searched")
            }
        }
    } catch let failure as GrepvineFailure {
        print(failure.code, failure.isRetryable)
    }
}
