import Testing

@testable import GrepvineTransport

@Suite("Connections over a memory pipe")
struct MemoryPipeTests {
    private func pair(inputLimit: Int = 8 << 20) throws -> (Connection, Connection) {
        let (near, far) = try MemoryPipe.pair()
        return (
            Connection(near, inputLimit: inputLimit, outputLimit: .max),
            Connection(far, inputLimit: inputLimit, outputLimit: .max)
        )
    }

    private func isReadable(_ connection: Connection) throws -> Bool {
        let poller = try Poller()
        try poller.add(connection.descriptor, token: 0, interest: .read)
        return try poller.wait(timeout: .zero) > 0
    }

    @Test("a full pipe stops the writer, and wakes it once the reader has made space")
    func backPressure() throws {
        let (writer, reader) = try pair()
        writer.output.append([UInt8](repeating: 7, count: MemoryPipe.capacity + 3))
        #expect(writer.flush() == .wouldBlock)
        #expect(try isReadable(reader) && !isReadable(writer))
        #expect(reader.fill() == .read(MemoryPipe.capacity))
        #expect(try isReadable(writer) && !isReadable(reader))
        #expect(writer.flush() == .done && reader.fill() == .read(3))
    }

    @Test("a reader whose buffer is full is woken only when it has space again")
    func fullInput() throws {
        let (writer, reader) = try pair(inputLimit: 2)
        writer.output.append([1, 2, 3])
        #expect(writer.flush() == .done && reader.fill() == .read(2))
        #expect(try isReadable(reader) && reader.fill() == .full)
        #expect(try reader.flush() == .done && !isReadable(reader))
        reader.input.consume(2)
        #expect(try reader.flush() == .done && isReadable(reader))
        #expect(reader.fill() == .read(1))
    }

    @Test("withheld bytes stay behind, and a close arrives after the bytes that were sent")
    func closing() throws {
        let (writer, reader) = try pair()
        writer.output.append([1, 2, 3])
        #expect(writer.flush(upTo: 2) == .withheld)
        writer.close()
        #expect(reader.fill() == .read(2))
        #expect(try isReadable(reader) && reader.fill() == .closed)
        reader.output.append([4])
        #expect(![.done, .wouldBlock, .withheld].contains(reader.flush()))
    }
}
