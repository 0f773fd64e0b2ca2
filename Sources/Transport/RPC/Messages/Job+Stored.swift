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
            guard try reader.nextKind() == .array else { return try JobIndex.read(from: &reader) }
            return JobIndex(
                entries: try reader.readList { (reader) throws(MsgpackError) in
                    try reader.enterArray(exactly: 4)
                    return Entry(
                        id: try reader.readString(), owner: try reader.readString(),
                        time: try reader.readTime(), isFinished: try reader.readBool())
                })
        }
    }
}

extension MsgpackReader {
    fileprivate mutating func readJobArray() throws(MsgpackError) -> Job {
        try enterArray(exactly: 12)
        let id = try readString()
        let specification = try readSpecification()
        let owner = JobOwner(
            name: try readString(), generation: try readNilIfPresent() ? nil : try readUInt(),
            epoch: try readUInt(), searchScope: try readScope(), writeScope: try readScope())
        let createdAt = try readTime()
        let updatedAt = try readTime()
        guard let state = Job.State(rawValue: try readString()) else {
            throw .invalid("the state of a job")
        }
        let parts = try readList { (reader) throws(MsgpackError) in try reader.readPart() }
        let errors = try readList { (reader) throws(MsgpackError) in
            try reader.enterArray(exactly: 4)
            return JobError(
                worker: try reader.readString(), code: try reader.readString(),
                message: try reader.readString(), count: try reader.readCount())
        }
        let job = Job(
            id: id, specification, owner: owner, createdAt: createdAt, updatedAt: updatedAt,
            state: state, parts: parts, errors: errors)
        guard job.isValid, parts.allSatisfy(\.isValid) else { throw .invalid("a consistent job") }
        return job
    }

    fileprivate mutating func readSpecification() throws(MsgpackError) -> JobSpecification {
        let count = try readArrayCount()
        let kind = try readUInt()
        switch (kind, count) {
        case (1, 5), (3, 5):
            let query = try readStoredGrepQuery()
            let action: GrepJob.Action =
                try readNilIfPresent() ? .delete : .expire(.milliseconds(try readInt()))
            let cutoff = try readNilIfPresent() ? nil : HybridTimestamp(rawValue: try readUInt())
            var job = GrepJob(query, action, cutoff: cutoff, expectedCount: try readOptionalCount())
            job.isRedacted = kind == 3
            return .grep(job)
        case (2, 5):
            return .importFile(
                ImportJob(
                    name: try readString(), size: try readCount(), fingerprint: try readString(),
                    partSize: try readCount()))
        case (4, 2):
            return .compact(
                try readList { (reader) throws(MsgpackError) in try reader.readNodeID() })
        default: throw .invalid("the kind of a job")
        }
    }

    private mutating func readPart() throws(MsgpackError) -> JobPart {
        try enterArray(exactly: 10)
        let start = try readCount()
        var part = JobPart(range: start..<start + (try readCount()))
        part.cursor = try readCount()
        part.state = try readCase("the state of a part")
        part.worker = try readString()
        part.token = try readUInt()
        part.availableAt = try readTime()
        part.attempts = try readCount()
        part.failures = try readCount()
        let counts = try readList { (reader) throws(MsgpackError) in try reader.readCount() }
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
                    databases: DatabaseSet(rawValue: try reader.readUInt16()))
            })
    }

    fileprivate mutating func readTime() throws(MsgpackError) -> GrepvineTime {
        GrepvineTime(milliseconds: try readInt())
    }
}
