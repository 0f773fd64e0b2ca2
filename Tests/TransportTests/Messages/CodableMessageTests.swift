import GrepvineDistCore
import GrepvineJSON
import GrepvineTransport
import TestSupport
import Testing

@Suite("Codable messages")
struct CodableMessageTests {
    private func encoded(_ value: any Encodable) -> [UInt8] {
        var writer = MsgpackWriter()
        writer.encode(value)
        return writer.bytes
    }

    private func decoded<Value: Decodable>(_ type: Value.Type, _ bytes: [UInt8]) throws -> Value {
        var reader = try MsgpackReader(bytes)
        return try reader.decode()
    }

    private func accepts(_ type: (some Decodable).Type, _ value: any Encodable) -> Bool {
        (try? decoded(type, encoded(value))) != nil
    }

    private func expectRejected<Value: Codable>(
        _ valid: Value, at location: SourceLocation = #_sourceLocation,
        after change: (inout Value) -> Void
    ) {
        var invalid = valid
        change(&invalid)
        #expect(accepts([Value?].self, [valid]), sourceLocation: location)
        #expect(!accepts([Value?].self, [invalid]), sourceLocation: location)
    }

    @Test("a scalar of another type or out of range is rejected")
    func scalars() {
        let types: [any Decodable.Type] = [
            String.self, Bool.self, Int.self, UInt8.self, Double.self, Duration.self, Job.self,
        ]
        for type in types { #expect(accepts(type, [1, 2]) == false) }
        #expect(accepts(Int.self, Int.max))
        #expect(!accepts(Int.self, Int64(MsgpackReader.maxCount + 1)))
        #expect(!accepts(Int.self, Int64(-1)))
        #expect(!accepts(UInt8.self, 256))
        #expect(!accepts(Duration.self, UInt64.max))
    }

    @Test("a value that its initializer would refuse is rejected")
    func initializers() {
        for excess in [0, 1] {
            let results = [
                accepts(Partition.self, ["number": 1023 + excess]),
                accepts(Slot.self, ["number": 16_383 + excess]),
                accepts(Probability.self, ["millionths": 1_000_000 + excess]),
                accepts(ChaosDirections.self, 3 + excess),
                accepts(ChaosDirections.self, 1 - excess),
                accepts(ClosedRange<UInt16>.self, [1 + excess, 1]),
                accepts(PrefixRule.self, "\(1 - excess)s\nany"),
            ]
            #expect(Set(results) == [excess == 0], "\(results)")
        }
    }

    @Test("a nested value that breaks an invariant is rejected")
    func invariants() {
        let tooLong = ChaosRequest.maxDuration + .seconds(1)
        expectRejected(MessageCorpus.chaos) { $0.rules[1].faults.jitter += .seconds(1) }
        expectRejected(MessageCorpus.chaos) { $0.rules[1].remaining = tooLong }
        expectRejected(ChaosRequest.show) { $0 = .set(.none, peer: nil, .both, duration: tooLong) }
        expectRejected(MessageCorpus.repair) { $0.hints = 1 << 32 }
        expectRejected(MessageCorpus.repair) { $0.maxTimeSinceInSync = .seconds(-1) }
        expectRejected(MessageCorpus.statuses) { $0[0].roundTripTime = .seconds(-1) }
        expectRejected(MessageCorpus.statistics) { $0.missingPartitions += 1 }
        expectRejected(KeyringRequest.list) { $0 = .change(Array(repeating: 0, count: 513)) }
        expectRejected(MessageCorpus.topologyReport) {
            $0.topology = MessageCorpus.topology(members: 3, replicas: 1)
        }
        expectRejected(AccessRequest.list) {
            $0 = .createToken(rules: [], lifetime: .seconds(-1), comment: "")
        }
        expectRejected(JobProgress(counts: JobCounts())) {
            $0.errors = Array(repeating: JobError(code: "c", message: "m"), count: 1025)
        }
    }

    @Test("a missing or repeated field is an error, even if the property has a default")
    func fields() {
        #expect(throws: MsgpackError.invalid("the field uptimeMilliseconds")) {
            try decoded(NodeActivity.self, encoded(["reads": 1, "writes": 2, "greps": 3]))
        }
        let field = encoded("number") + [1]
        #expect(throws: MsgpackError.invalid("distinct field names")) {
            try decoded(Slot.self, [0x82] + field + field)
        }
    }

    @Test("job and chaos requests reject an unknown field, and other requests skip it")
    func unknownFields() {
        for request in [Request.job(.list), .chaos(.show), .access(.list)] {
            let bytes = Array(request.encoded().dropLast()) + encoded(["later": 1])
            #expect((MessageKind.request.reencoded(bytes) != nil) == (request == .access(.list)))
        }
    }

    @Test("a message with too many values is rejected")
    func size() {
        let limit = MsgpackReader.maxDecodedValues
        var writer = MsgpackWriter()
        writer.writeArray(count: limit)
        let bytes = writer.bytes + [UInt8](repeating: 0xc3, count: limit)
        #expect(throws: MsgpackError.tooManyValues(limit: limit)) {
            try decoded([Bool].self, bytes)
        }
    }

    @Test("a request may have fewer values than a response")
    func requestSize() {
        let names = [String](repeating: "", count: MsgpackReader.maxRequestValues)
        for request in [Request.stopCheck(names), .access(.deleteUsers(names))] {
            #expect(MessageKind.request.reencoded(request.encoded()) == nil)
        }
        #expect(MessageKind.response.reencoded(Response.stopCheck(reasons: names).encoded()) != nil)
    }

    @Test("the largest progress report and the status of 4,096 members fit", .long)
    func largestMessages() {
        var progress = JobProgress(counts: JobCounts())
        progress.errors = Array(
            repeating: JobError(code: "c", message: "m"), count: JobError.maxDecodedCount)
        let report = JobRequest.report(JobLease(job: "j", part: 0, token: 1), progress, .checkpoint)
        #expect(MessageKind.request.reencoded(Request.job(report).encoded()) != nil)
        let members = Response.members(Array(repeating: MessageCorpus.statuses[0], count: 4096))
        #expect(MessageKind.response.reencoded(members.encoded()) != nil)
    }

    @Test("sets and dictionaries are encoded in order")
    func order() {
        let numbers = Array(UInt16(0)...9)
        let pairs = Dictionary(uniqueKeysWithValues: zip(numbers, numbers))
        #expect(encoded(Set(numbers)) == encoded(numbers))
        #expect(encoded(pairs) == encoded(numbers.flatMap { [$0, $0] }))
        #expect(
            JSONWriter.line(encoding: ["c": 1, "a": 2, "b": 3]) == #"{"a":2,"b":3,"c":1}"# + "\n")
    }

    @Test("JSON has snake_case names, null for nil, and durations in the unit of their name")
    func json() {
        let rule = ChaosRule(
            peer: nil, directions: .incoming, faults: MessageCorpus.faults, remaining: .seconds(2))
        let expected = """
            {"peer":null,"direction":"in","faults":{"blocked":true,"drop":"100%",\
            "duplicate":"0.5%","delay_micros":20500,"jitter_micros":3600000000},\
            "remaining_milliseconds":2000}

            """
        #expect(JSONWriter.line(encoding: rule) == expected)
    }
}
