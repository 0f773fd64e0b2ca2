import GrepvineDistCore
import GrepvineDocuments
import GrepvineJSON
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineNodeCore
@testable import NodeTestSupport

@Suite("Listing keys over HTTP", .long)
struct HTTPKeyListingTests {
    private let test = TestNode()
    private let http: TestHTTPClient

    init() { http = TestHTTPClient(test) }

    /// Follows the cursors, and returns the sorted names of each page. Base64 has the prefix `=`.
    private func pages(_ query: String) throws -> [[String]] {
        var pages: [[String]] = []
        var cursor: String? = ""
        while let text = cursor.take(), pages.count < 100 {
            let body = Array(try #require(http.get("/v1/keys?\(query)&cursor=\(text)").body).utf8)
            var names: [String] = []
            let page = try body.withUnsafeBytes { try JSONValue(decoding: $0) }
            for member in try Self.members(of: page) {
                if case .text(let next) = member.value, member.name == "cursor" { cursor = next }
                guard case .array(let entries) = member.value else { continue }
                for first in try entries.map({ try Self.members(of: $0)[0] }) {
                    guard case .text(let name) = first.value else { continue }
                    names.append(first.name.hasSuffix("_bytes") ? "=" + name : name)
                }
            }
            pages.append(names.sorted())
        }
        return pages
    }

    private static func members(of value: JSONValue) throws -> [JSONValue.Member] {
        guard case .object(let members) = value else {
            throw GrepvineError.notApplied(.badRequest, "\(value)")
        }
        return members
    }

    @Test(
        "pages of any size list each key or common prefix once, in order",
        arguments: [
            ("prefix=", ["a", "a/", "a/b/c", "a/b/d", "a/b0", "a/c", "a0", "b::c::d", "list"]),
            ("delimiter=/", ["a", "a/", "a0", "b::c::d", "list"]),
            ("prefix=a/&delimiter=/", ["a/", "a/b/", "a/b0", "a/c"]),
            ("delimiter=c&delimiter=:&delimiter=/", ["a", "a/", "a0", "b:", "list"]),
            ("prefix=b&delimiter=::", ["b::"]), ("prefix=z", []),
        ], [1, 2, 1000])
    func order(_ row: (query: String, names: [String]), limit: Int) throws {
        for key in ["b::c::d", "a0", "a/c", "a/b0", "a/b/d", "a/b/c", "a/", "a", "gone"] {
            http.call("PUT /v1/keys/" + key)
        }
        http.call("DELETE /v1/keys/gone")
        _ = TestRedisClient(test).call("RPUSH", "list", "x")
        let pages = try pages(row.query + "&limit=\(limit)")
        #expect(pages.flatMap { $0 } == row.names)
        #expect(pages.dropLast().allSatisfy { $0.count == limit })
    }

    @Test("keys and prefixes that are not UTF-8 are listed in Base64")
    func binaryKeys() throws {
        for key in ["%FE", "%FE%FFa", "%FE%FFb", "%FF%FF"] { http.call("PUT /v1/keys/" + key) }
        let names = try pages("delimiter=%FF&limit=1").flatMap { $0 }
        #expect(names == ["=/g==", "=/v8=", "=/w=="])
    }

    @Test("a large folder is skipped after one grep, and the key that follows it is not")
    func largeFolder() throws {
        let pairs = (0..<2000).flatMap { ["big/\($0)", "v"] } + ["big0", "v", "z/1", "v"]
        _ = TestRedisClient(test).complete(["MSET"] + pairs)
        #expect(try pages("delimiter=/") == [["big/", "big0", "z/"]])
        #expect(test.metrics.grep.greps == 2)
        #expect(try pages("prefix=big/").map(\.count) == [1000, 1000])
        let isSearching = test.hasOpenGreps
        #expect(!isSearching)
    }

    @Test(
        "invalid parameters are refused",
        arguments: ["limit=0", "limit=10001", "cursor=!", "cursor=AGE&prefix=b", "consistency=all"])
    func refusals(query: String) { #expect(http.get("/v1/keys?" + query).status == 400) }
}
