package import GrepvineDistCore

// The encoding of jobs, in their system records and in responses.

extension Job.State: WireValue {}
extension JobPart.State: WireValue {}

extension Job: WireStruct, WireMessage {
    package static let layout = WireLayout(
        Self.init(id:_:owner:createdAt:updatedAt:state:parts:errors:), \.id, \.specification,
        \.owner, \.createdAt, \.updatedAt, \.state, \.parts, \.errors)

    package var isValid: Bool {
        parts.map(\.range) == specification.ranges && errors.count <= JobError.maxDecodedCount
    }
}

extension JobSpecification: WireMessage {
    package func write(to body: inout ByteWriter) {
        switch self {
        case .grep(let job):
            var query = MsgpackWriter()
            query.write(job.query)
            // The encoding of a `Duration` would limit the time to live to 52 days.
            let ttl: Int64? =
                if case .expire(let ttl) = job.action { ttl.wholeMilliseconds } else { nil }
            body.write(case: 0, query.bytes, ttl, job.cutoff, job.expectedCount, job.isRedacted)
        case .importFile(let job):
            body.write(case: 1, job.name, job.size, job.fingerprint, job.partSize)
        case .compact(let nodes): body.write(case: 2, nodes)
        }
    }

    package static func read(from body: inout RawSpan) throws(MalformedMessage) -> Self {
        switch try body.read(UInt8.self) {
        case 0:
            var job = try GrepJob(
                body.read([UInt8].self, query),
                body.read(Int64?.self).map { .expire(.milliseconds($0)) } ?? .delete,
                cutoff: body.read(), expectedCount: body.read())
            job.isRedacted = try body.read()
            return .grep(job)
        case 1:
            return try .importFile(
                ImportJob(
                    name: body.read(), size: body.read(), fingerprint: body.read(),
                    partSize: body.read()))
        case 2: return try .compact(body.read())
        default: throw MalformedMessage()
        }
    }

    private static func query(_ bytes: [UInt8]) -> GrepQuery? {
        try? bytes.withUnsafeBytes { try decodeMessage($0, GrepQuery.readStored) }
    }
}

extension JobOwner: WireStruct {
    package static let layout = WireLayout(
        Self.init, \.name, \.generation, \.epoch, \.searchScope, \.writeScope)
}

extension JobPart: WireStruct {
    package static let layout = WireLayout(
        Self.init(_:_:_:_:_:_:_:_:_:_:), \.range.lowerBound, \.range.count, \.cursor, \.state,
        \.worker, \.token, \.availableAt, \.attempts, \.failures, \.counts)

    package var isValid: Bool { (range.lowerBound...range.upperBound).contains(cursor) }

    private init(
        _ start: Int, _ length: Int, _ cursor: Int, _ state: State, _ worker: String,
        _ token: UInt64, _ availableAt: GrepvineTime, _ attempts: Int, _ failures: Int,
        _ counts: JobCounts
    ) {
        self.init(range: start..<start + length)
        self.cursor = cursor
        self.state = state
        self.counts = counts
        self.worker = worker
        self.token = token
        self.availableAt = availableAt
        self.attempts = attempts
        self.failures = failures
    }
}

extension JobCounts: WireStruct {
    package static let layout = WireLayout(
        Self.init, \.applied, \.skipped, \.rejected, \.lines, \.unreadable, \.untested,
        \.unrecognized)
}

extension JobError: WireStruct, MsgpackStruct {
    package static let (msgpack, layout) = layouts(Self.init, \.worker, \.code, \.message, \.count)
    package static let isExtensible = false
}

extension JobIndex: WireStruct, WireMessage {
    package static let layout = WireLayout(Self.init(entries:), \.entries)
}

extension JobIndex.Entry: WireStruct, MsgpackStruct {
    package static let (msgpack, layout) = layouts(Self.init, \.id, \.owner, \.time, \.isFinished)
    package static let isExtensible = false
}
