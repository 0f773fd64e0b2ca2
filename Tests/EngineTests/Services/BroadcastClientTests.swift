import Testing

@testable import GrepvineServices

@Suite("The prefixes of broadcasting clients")
struct BroadcastClientTests {
    @Test("a prefix is requested while a client has it, and too many become the empty one")
    func prefixes() {
        var clients = BroadcastClients()
        clients.replace([], by: [[2], [1]], of: 9)
        clients.replace([], by: [[1]], of: 4)
        #expect(clients.sessions == [4, 9] && clients.prefixes == [[1], [2]])
        let many = (0..<UInt8(TrackMessage.maxPrefixes)).map { [7, $0] }
        clients.replace([[1]], by: [[1]] + many, of: 4)
        #expect(clients.sessions == [4, 9] && clients.prefixes == [[]])
        clients.replace([[1]] + many, by: [], of: 4)
        #expect(clients.sessions == [9] && clients.prefixes == [[1], [2]])
        clients.replace([[2], [1]], by: [], of: 9)
        #expect(clients.sessions == [] && clients.prefixes == [])
    }
}
