package import GrepvineDistCore

/// The encoding of a job, in its system record and in responses.
extension Job: StoredCodec {
    package func encoded() -> [UInt8] {
        var writer = MsgpackWriter()
        writer.write(self)
        return writer.bytes
    }

    package init(decoding bytes: UnsafeRawBufferPointer) throws(MsgpackError) {
        self = try decodeMessage(bytes) { (reader) throws(MsgpackError) in try reader.readJob() }
    }
}

extension JobSpecification: StoredCodec {
    package func encoded() -> [UInt8] {
        var writer = MsgpackWriter()
        writer.write(self)
        return writer.bytes
    }

    package init(decoding bytes: UnsafeRawBufferPointer) throws(MsgpackError) {
        self = try decodeMessage(bytes) { (reader) throws(MsgpackError) in
            try reader.readJobSpecification()
        }
    }
}

extension JobIndex {
    package func encoded() -> [UInt8] {
        var writer = MsgpackWriter()
        writer.writeArray(count: entries.count)
        for entry in entries {
            writer.writeArray(count: 4)
            writer.write(entry.id)
            writer.write(entry.owner)
            writer.write(entry.time)
            writer.write(entry.isFinished)
        }
        return writer.bytes
    }

    package init(decoding bytes: UnsafeRawBufferPointer) throws(MsgpackError) {
        let entries = try decodeMessage(bytes) { (reader) throws(MsgpackError) in
            try reader.readList { (reader) throws(MsgpackError) in
                try reader.enterArray(exactly: 4)
                return Entry(
                    id: try reader.readString(), owner: try reader.readString(),
                    time: try reader.readTime(), isFinished: try reader.readBool())
            }
        }
        self.init(entries: entries)
    }
}

extension MsgpackWriter {
    mutating func write(_ job: Job) {
        writeArray(count: 12)
        write(job.id)
        write(job.specification)
        write(job.owner.name)
        write(optional: job.owner.generation)
        write(job.owner.epoch)
        write(jobScope: job.owner.searchScope)
        write(jobScope: job.owner.writeScope)
        write(job.createdAt)
        write(job.updatedAt)
        write(job.state.rawValue)
        writeArray(count: job.parts.count)
        for part in job.parts { write(part) }
        write(job.errors)
    }

    mutating func write(_ specification: JobSpecification) {
        switch specification {
        case .compact(let nodes):
            writeArray(count: 2)
            write(4)
            writeArray(count: nodes.count)
            for node in nodes { write(node) }
        case .grep(let job):
            writeArray(count: 5)
            write(job.isRedacted ? 3 : 1)
            write(job.query)
            if case .expire(let ttl) = job.action {
                write(ttl.wholeMilliseconds)
            } else {
                writeNil()
            }
            write(optional: job.cutoff?.rawValue)
            write(optional: job.expectedCount)
        case .importFile(let job):
            writeArray(count: 5)
            write(2)
            write(job.name)
            write(count: job.size)
            write(job.fingerprint)
            write(count: job.partSize)
        }
    }

    private mutating func write(_ counts: JobCounts) {
        writeArray(count: 6)
        for count in [
            counts.applied, counts.skipped, counts.rejected, counts.lines, counts.unreadable,
            counts.untested,
        ] {
            write(count: count)
        }
    }

    private mutating func write(_ errors: [JobError]) {
        writeArray(count: errors.count)
        for error in errors {
            writeArray(count: 4)
            for text in [error.worker, error.code, error.message] { write(text) }
            write(count: error.count)
        }
    }

    mutating func write(optional number: UInt64?) {
        if let number { write(number) } else { writeNil() }
    }

    private mutating func write(_ part: JobPart) {
        writeArray(count: 10)
        for count in [part.range.lowerBound, part.range.count, part.cursor] { write(count: count) }
        write(UInt64(part.state.rawValue))
        write(part.worker)
        write(part.token)
        write(part.availableAt)
        write(count: part.attempts)
        write(count: part.failures)
        write(part.counts)
    }

    private mutating func write(jobScope scope: KeyScope?) {
        guard let scope else { return writeNil() }
        writeArray(count: scope.entries.count)
        for entry in scope.entries {
            writeArray(count: 2)
            write(binary: entry.pattern.glob)
            write(UInt64(entry.databases.rawValue))
        }
    }
}

extension MsgpackReader {
    mutating func readJob() throws(MsgpackError) -> Job {
        try enterArray(exactly: 12)
        let (id, specification) = (try readString(), try readJobSpecification())
        var owner = JobOwner(name: try readString(), generation: try readOptionalUInt())
        owner.epoch = try readUInt()
        (owner.searchScope, owner.writeScope) = (try readJobScope(), try readJobScope())
        let (createdAt, updatedAt) = (try readTime(), try readTime())
        guard let state = Job.State(rawValue: try readString()) else {
            throw .invalid("the state of a job")
        }
        let parts = try readList { (reader) throws(MsgpackError) in try reader.readJobPart() }
        guard parts.map(\.range) == specification.ranges else {
            throw .invalid("the parts of the job's work")
        }
        return Job(
            id: id, specification, owner: owner, createdAt: createdAt, updatedAt: updatedAt,
            state: state, parts: parts, errors: try readJobErrors())
    }

    mutating func readJobSpecification() throws(MsgpackError) -> JobSpecification {
        let (count, kind) = (try readArrayCount(), try readUInt())
        switch (kind, count) {
        case (1, 5), (3, 5):
            // An unknown field may narrow the query, so without it the job could delete other keys.
            let query = try readGrepQuery(skipsUnknownFields: false)
            let action: GrepJob.Action =
                try readNilIfPresent() ? .delete : .expire(.milliseconds(try readInt()))
            var job = GrepJob(
                query, action, cutoff: try readOptionalUInt().map(HybridTimestamp.init),
                expectedCount: try readOptionalCount())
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

    private mutating func readJobCounts() throws(MsgpackError) -> JobCounts {
        // The jobs in a data directory of 0.1.0 lack the last count.
        let length = try readArrayCount()
        guard length == 5 || length == 6 else { throw .invalid("an array of 6 elements") }
        return JobCounts(
            applied: try readCount(), skipped: try readCount(), rejected: try readCount(),
            lines: try readCount(), unreadable: try readCount(),
            untested: length == 6 ? try readCount() : 0)
    }

    private mutating func readJobErrors() throws(MsgpackError) -> [JobError] {
        let errors = try readList { (reader) throws(MsgpackError) in
            try reader.enterArray(exactly: 4)
            return JobError(
                worker: try reader.readString(), code: try reader.readString(),
                message: try reader.readString(), count: try reader.readCount())
        }
        guard errors.count <= JobError.maxDecodedCount else {
            throw .invalid("at most \(JobError.maxDecodedCount) errors")
        }
        return errors
    }

    mutating func readOptionalUInt() throws(MsgpackError) -> UInt64? {
        try readNilIfPresent() ? nil : try readUInt()
    }

    mutating func readTime() throws(MsgpackError) -> WallTime {
        WallTime(milliseconds: try readInt())
    }

    private mutating func readJobPart() throws(MsgpackError) -> JobPart {
        try enterArray(exactly: 10)
        let start = try readCount()
        var part = JobPart(range: start..<start + (try readCount()))
        part.cursor = try readCount()
        guard let state = JobPart.State(rawValue: try readUInt8()),
            (start...part.range.upperBound).contains(part.cursor)
        else { throw .invalid("the state of a part, and a cursor within it") }
        (part.state, part.worker, part.token) = (state, try readString(), try readUInt())
        part.availableAt = try readTime()
        (part.attempts, part.failures) = (try readCount(), try readCount())
        part.counts = try readJobCounts()
        return part
    }

    private mutating func readJobScope() throws(MsgpackError) -> KeyScope? {
        if try readNilIfPresent() { return nil }
        return KeyScope(
            try readList { (reader) throws(MsgpackError) in
                try reader.enterArray(exactly: 2)
                return KeyScope.Entry(
                    pattern: KeyPattern(try reader.readBytes()),
                    databases: DatabaseSet(rawValue: try reader.readUInt16()))
            })
    }
}
