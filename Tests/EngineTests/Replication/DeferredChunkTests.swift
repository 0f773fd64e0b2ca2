import GrepvineDataTypes
import GrepvineDistCore
import Testing

@testable import GrepvineNodeCore

@Suite("Blocks on several chunked collections")
struct DeferredChunkTests {
    @Test("a block requests the chunks of all its commands at once")
    func oneRestart() throws {
        let text = Array((0..<100).map { "field\($0)\tvalue\n" }.joined().utf8)
        var values: [GrepvineKey: StoredValue?] = ["other": nil]
        var chunks: [GrepvineKey: [UInt8]] = [:]
        for key in ["a", "b"] as [GrepvineKey] {
            let split = try #require(
                ChunkedWrite(
                    StoredValue(text, .hash), of: key, under: .zero, size: 64))
            values[key] = split.value
            for chunk in split.chunks { chunks[chunk.key] = chunk.text }
        }
        let commands = ["HDEL a field1", "DEL other", "HDEL b field2", "HLEN a"]
        let block = Transaction(
            .commands(
                commands.map { ArgumentVector($0.split(separator: " ").map { Array($0.utf8) }) }))
        func run() -> (reply: CommandReply, missing: TransactionContext.MissingInput?) {
            var context = TransactionContext(
                TransactionInputs(values),
                AtomicCommand.Context(now: GrepvineTime(milliseconds: 1), maxValueSize: 1000))
            let reply = block.run(in: &context, engine: nil)
            return (reply, context.missingInput)
        }

        if case .keys(let missing)? = run().missing {
            for key in missing { values[key] = chunks[key].map { StoredValue($0, .chunk) } }
        }
        let (reply, missing) = run()
        #expect(missing == nil)
        #expect(reply == .array([.integer(1), .integer(0), .integer(1), .integer(99)]))
    }
}
