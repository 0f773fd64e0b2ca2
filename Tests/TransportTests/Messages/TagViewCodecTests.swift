import GrepvineDistCore
import GrepvineTransport
import Testing

@Suite("The view of tags in a query")
struct TagViewCodecTests {
    @Test("a view is decoded with every target", arguments: [nil, TagView.value, .names])
    func roundTrip(_ view: TagView?) throws {
        for target in GrepQuery.Target.allCases {
            var query = GrepQuery("x")
            query.target = target
            query.tagView = view
            let bytes = Request.grep(query).encoded()
            #expect(try bytes.withUnsafeBytes { try Request(decoding: $0) } == .grep(query))
        }
    }
}
