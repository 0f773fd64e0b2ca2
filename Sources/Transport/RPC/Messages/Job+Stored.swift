package import GrepvineDistCore

// The system records of jobs. The data directories of 0.1.0 and 0.2.0-dev.1 hold them as msgpack
// arrays, and later ones as one binary value.

extension Job {
    package init(stored bytes: UnsafeRawBufferPointer) throws(MsgpackError) {
        self = try decodeMessage(bytes) { (reader) throws(MsgpackError) in
            try reader.nextKind() == .array ? reader.readJobArray() : Job.read(from: &reader)
        }
    }
}

extension JobSpecification {
    package init(stored bytes: UnsafeRawBufferPointer) throws(MsgpackError) {
        self = try decodeMessage(bytes) { (reader) throws(MsgpackError) in
            guard try reader.nextKind() == .array else { return try Self.read(from: &reader) }
            return try reader.readSpecification()
        }
    }
}

extension JobIndex {
    package init(stored bytes: UnsafeRawBufferPointer) throws(MsgpackError) {
        self = try decodeMessage(bytes) { (reader) throws(MsgpackError) in
            try reader.nextKind() == .array ? JobIndex(entries: reader.read()) : reader.read()
        }
    }
}

extension MsgpackReader {
    fileprivate mutating func readJobArray() throws(MsgpackError) -> Job {
        try enterArray(exactly: 12)
        let id = try readString()
        let specification = try readSpecification()
        let owner = JobOwner(
            name: try readString(), generation: try read(),
            epoch: try readUInt(), searchScope: try readScope(), writeScope: try readScope())
        let createdAt = try read(GrepvineTime.self)
        let updatedAt = try read(GrepvineTime.self)
        guard let state = Job.State(rawValue: try readString()) else {
            throw .invalid("the state of a job")
        }
        let parts = try readList { (reader) throws(MsgpackError) in try reader.readPart() }
        let job = Job(
            id: id, specification, owner: owner, createdAt: createdAt, updatedAt: updatedAt,
            state: state, parts: parts, errors: try read())
        guard job.isValid, parts.allSatisfy(\.isValid) else { throw .invalid("a consistent job") }
        return job
    }

    fileprivate mutating func readSpecification() throws(MsgpackError) -> JobSpecification {
        let count = try readArrayCount()
        let kind = try readUInt()
        switch (kind, count) {
        case (1, 5), (3, 5):
            let query = try GrepQuery.readStored(from: &self)
            let action: GrepJob.Action =
                try readNilIfPresent() ? .delete : .expire(.milliseconds(try readInt()))
            var job = GrepJob(query, action, cutoff: try read(), expectedCount: try read())
            job.isRedacted = kind == 3
            return .grep(job)
        case (2, 5):
            return .importFile(
                ImportJob(
                    name: try readString(), size: try readCount(), fingerprint: try readString(),
                    partSize: try readCount()))
        case (4, 2): return .compact(try read())
        default: throw .invalid("the kind of a job")
        }
    }

    private mutating func readPart() throws(MsgpackError) -> JobPart {
        try enterArray(exactly: 10)
        let start = try readCount()
        var part = JobPart(range: start..<start + (try readCount()))
        part.cursor = try readCount()
        part.state = try read()
        part.worker = try readString()
        part.token = try readUInt()
        part.availableAt = try read()
        part.attempts = try readCount()
        part.failures = try readCount()
        let counts = try read([Int].self)
        guard counts.count == 5 || counts.count == 6 else { throw .invalid("the counts of a part") }
        part.counts = JobCounts(
            applied: counts[0], skipped: counts[1], rejected: counts[2], lines: counts[3],
            unreadable: counts[4], untested: counts.count == 6 ? counts[5] : 0)
        return part
    }

    private mutating func readScope() throws(MsgpackError) -> KeyScope? {
        if try readNilIfPresent() { return nil }
        return KeyScope(
            try readList { (reader) throws(MsgpackError) in
                try reader.enterArray(exactly: 2)
                return KeyScope.Entry(
                    pattern: KeyPattern(try reader.readBytes()),
                    databases: DatabaseSet(rawValue: try reader.read()))
            })
    }
}

extension JobPart.State: MsgpackValue { package static let expected = "the state of a part" }
