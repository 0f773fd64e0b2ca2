package import GrepvineDistCore

/// The encoding of a job, in its system record and in responses.
extension Job: MsgpackMessage {
    package func write(to writer: inout MsgpackWriter) {
        writer.writeArray(count: 12)
        writer.write(id)
        specification.write(to: &writer)
        writer.write(owner.name)
        writer.write(optional: owner.generation)
        writer.write(owner.epoch)
        writer.write(jobScope: owner.searchScope)
        writer.write(jobScope: owner.writeScope)
        writer.write(createdAt)
        writer.write(updatedAt)
        writer.write(state.rawValue)
        writer.writeArray(count: parts.count)
        for part in parts { writer.write(part) }
        writer.write(errors)
    }

    package static func read(from reader: inout MsgpackReader) throws(MsgpackError) -> Job {
        try reader.enterArray(exactly: 12)
        let (id, specification) = (
            try reader.readString(), try JobSpecification.read(from: &reader)
        )
        var owner = JobOwner(
            name: try reader.readString(), generation: try reader.readOptionalUInt())
        owner.epoch = try reader.readUInt()
        (owner.searchScope, owner.writeScope) = (
            try reader.readJobScope(), try reader.readJobScope()
        )
        let (createdAt, updatedAt) = (try reader.readTime(), try reader.readTime())
        guard let state = Job.State(rawValue: try reader.readString()) else {
            throw .invalid("the state of a job")
        }
        let parts = try reader.readList { (reader) throws(MsgpackError) in try reader.readJobPart()
        }
        guard parts.map(\.range) == specification.ranges else {
            throw .invalid("the parts of the job's work")
        }
        return Job(
            id: id, specification, owner: owner, createdAt: createdAt, updatedAt: updatedAt,
            state: state, parts: parts, errors: try reader.readJobErrors())
    }
}

extension JobSpecification: MsgpackMessage {
    package func write(to writer: inout MsgpackWriter) {
        switch self {
        case .compact(let nodes):
            writer.writeArray(count: 2)
            writer.write(4)
            writer.writeArray(count: nodes.count)
            for node in nodes { writer.write(node) }
        case .grep(let job):
            writer.writeArray(count: 5)
            writer.write(job.isRedacted ? 3 : 1)
            writer.write(job.query)
            if case .expire(let ttl) = job.action {
                writer.write(ttl.wholeMilliseconds)
            } else {
                writer.writeNil()
            }
            writer.write(optional: job.cutoff?.rawValue)
            writer.write(optional: job.expectedCount)
        case .importFile(let job):
            writer.writeArray(count: 5)
            writer.write(2)
            writer.write(job.name)
            writer.write(count: job.size)
            writer.write(job.fingerprint)
            writer.write(count: job.partSize)
        }
    }

    package static func read(from reader: inout MsgpackReader) throws(MsgpackError)
        -> JobSpecification
    {
        let (count, kind) = (try reader.readArrayCount(), try reader.readUInt())
        switch (kind, count) {
        case (1, 5), (3, 5):
            // An unknown field may narrow the query, so without it the job could delete other keys.
            let query = try reader.readGrepQuery(skipsUnknownFields: false)
            let action: GrepJob.Action =
                try reader.readNilIfPresent()
                ? .delete : .expire(.milliseconds(try reader.readInt()))
            var job = GrepJob(
                query, action, cutoff: try reader.readOptionalUInt().map(HybridTimestamp.init),
                expectedCount: try reader.readOptionalCount())
            job.isRedacted = kind == 3
            return .grep(job)
        case (2, 5):
            return .importFile(
                ImportJob(
                    name: try reader.readString(), size: try reader.readCount(),
                    fingerprint: try reader.readString(),
                    partSize: try reader.readCount()))
        case (4, 2):
            return .compact(
                try reader.readList { (reader) throws(MsgpackError) in try reader.readNodeID() })
        default: throw .invalid("the kind of a job")
        }
    }
}

extension JobIndex: MsgpackMessage {
    package func write(to writer: inout MsgpackWriter) {
        writer.writeArray(count: entries.count)
        for entry in entries {
            writer.writeArray(count: 4)
            writer.write(entry.id)
            writer.write(entry.owner)
            writer.write(entry.time)
            writer.write(entry.isFinished)
        }
    }

    package static func read(from reader: inout MsgpackReader) throws(MsgpackError) -> Self {
        let entries = try reader.readList { (reader) throws(MsgpackError) in
            try reader.enterArray(exactly: 4)
            return Entry(
                id: try reader.readString(), owner: try reader.readString(),
                time: try reader.readTime(), isFinished: try reader.readBool())
        }
        return JobIndex(entries: entries)
    }
}

extension MsgpackWriter {
    private mutating func write(_ counts: JobCounts) {
        writeArray(count: 6)
        for count in [
            counts.applied, counts.skipped, counts.rejected, counts.lines, counts.unreadable,
            counts.untested,
        ] {
            write(count: count)
        }
    }

    fileprivate mutating func write(_ errors: [JobError]) {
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

    fileprivate mutating func write(_ part: JobPart) {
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

    fileprivate mutating func write(jobScope scope: KeyScope?) {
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
    private mutating func readJobCounts() throws(MsgpackError) -> JobCounts {
        try enterArray(exactly: 6)
        return JobCounts(
            applied: try readCount(), skipped: try readCount(), rejected: try readCount(),
            lines: try readCount(), unreadable: try readCount(), untested: try readCount())
    }

    fileprivate mutating func readJobErrors() throws(MsgpackError) -> [JobError] {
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

    mutating func readTime() throws(MsgpackError) -> GrepvineTime {
        GrepvineTime(milliseconds: try readInt())
    }

    fileprivate mutating func readJobPart() throws(MsgpackError) -> JobPart {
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

    fileprivate mutating func readJobScope() throws(MsgpackError) -> KeyScope? {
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
