/// The work of a job, which is fixed when the job is created.
package enum JobSpecification: Hashable, Sendable {
    /// Deletes or expires the documents that match a query. The nodes claim its parts, which are
    /// ranges of partitions.
    case grep(GrepJob)
    /// Loads a file. Importers claim its parts, which are ranges of bytes.
    case importFile(ImportJob)
    /// Removes dead values from memory and disk. Each node has one part, whose cursor is a
    /// percentage. The node that creates the job fills in the members.
    case compact([NodeID])

    /// The name of the kind in listings: `delete`, `expire`, `import` or `compact`.
    package var kind: String {
        switch self {
        case .grep(let job): job.action == .delete ? "delete" : "expire"
        case .importFile: "import"
        case .compact: "compact"
        }
    }

    /// The specification without the texts of its query, which may be the personal data that the
    /// job erases. Their hash replaces the pattern, so that a repeated request is still recognised.
    package var redacted: JobSpecification {
        guard case .grep(var job) = self, !job.isRedacted else { return self }
        job.isRedacted = true
        let texts = [job.query.pattern] + job.query.filter.texts
        var bytes: [UInt8] = []
        for text in texts { bytes += "\(text.utf8.count):\(text)".utf8 }
        for _ in job.query.filter.required { bytes += "+".utf8 }
        for _ in job.query.filter.excluded { bytes += "-".utf8 }
        bytes += "/".utf8
        let hash = SipHash.hash(bytes + job.query.keyPrefix, SipHash.Key(low: 0, high: 0))
        job.query.pattern = hash.low.hexadecimal
        job.query.keyPrefix = []
        job.query.filter.jsonPath = nil
        job.query.filter.globs = []
        job.query.filter.required = []
        job.query.filter.excluded = []
        return .grep(job)
    }

    package var runsOnNodes: Bool { if case .importFile = self { false } else { true } }
    package var isRedacted: Bool { if case .grep(let job) = self { job.isRedacted } else { false } }

    /// The partition numbers or byte offsets of each part.
    package var ranges: [Range<Int>] {
        let (size, step): (Int, Int)
        switch self {
        case .compact(let nodes): return nodes.map { _ in 0..<100 }
        case .grep:
            size = Partition.count
            step = Partition.count / GrepJob.partCount
        case .importFile(let job):
            size = job.size
            step = max(1, job.partSize, (size + Job.maxParts - 1) / Job.maxParts)
        }
        return stride(from: 0, to: max(1, size), by: step).map { $0..<min(size, $0 + step) }
    }

    /// Returns why no job can be created with these arguments; nil if one can.
    package func problem(id: String, restarts: Bool) -> String? {
        guard Job.isValidID(id) else {
            return "the ID of a job has 1 to \(Job.maxNameLength) letters, digits, - and _"
        }
        if restarts, runsOnNodes { return "only an import can be restarted" }
        switch self {
        case .compact: return nil
        case .importFile(let job):
            let length = job.name.utf8.count + job.fingerprint.utf8.count
            return length > Self.maxTextLength ? "the name of the file is too long" : nil
        case .grep(let job):
            if job.isRedacted { return "the job has no query" }
            guard job.query.order == .key, job.query.grouping == nil else {
                return "the query of a job cannot be sorted by time or counted"
            }
            guard job.query.timeField == nil, job.query.fields.isEmpty else {
                return "the query of a job cannot have fields or a time field"
            }
            if let problem = job.searchQuery.targetProblem { return problem }
            if case .expire(let ttl) = job.action, !GrepJob.lifetimes.contains(ttl) {
                return "the time to live must be between 1 ms and 100 years"
            }
            let query = job.query
            let filter = job.query.filter
            let length = filter.texts.reduce(query.keyPrefix.count) { $0 + $1.utf8.count }
            if length > Self.maxTextLength {
                return "the filters of a job have \(length) bytes, the limit is"
                    + " \(Self.maxTextLength)"
            }
            if let problem = filter.sizeProblem { return problem }
            let limits = [query.limit, query.maxBytes, query.maxReplyBytes].compactMap(\.self)
            let isWhole = limits.isEmpty && query.cursor == nil && query.partitions == nil
            return isWhole && query.atLeast.isEmpty && !query.options.searchesAllOwners
                ? nil : "the query of a job cannot have limits, a cursor or required versions"
        }
    }

    private static let maxTextLength = 16 << 10

    /// Returns whether a request with this specification repeats the one that created a job.
    package func describesSameWork(as stored: Job) -> Bool {
        let isRedacted = stored.isFinished || stored.specification.isRedacted
        return switch (isRedacted ? redacted : self, stored.specification) {
        case (.grep(let new), .grep(let old)): new.query == old.query && new.action == old.action
        case (.importFile(let new), .importFile(let old)):
            new.size == old.size && new.fingerprint == old.fingerprint
        case (.compact, .compact): true
        default: false
        }
    }
}

/// A change of every document that matches a query.
package struct GrepJob: Hashable, Sendable {
    package enum Action: Hashable, Sendable {
        case delete
        /// Sets the time to live, counted from the moment at which the document is changed.
        case expire(Duration)

        /// The ACL rule that the creator needs for each key.
        package var rule: CommandRule { self == .delete ? .delete : .expire }
    }

    package var query: GrepQuery
    package var action: Action
    /// The time from which the query's ages are measured. If a request needs one and has none, the
    /// node chooses it as for `JobRequest.cutoff`.
    package var cutoff: HybridTimestamp?
    /// The number of documents that the creator counted, for showing progress.
    package var expectedCount: Int?
    /// Whether a hash has replaced the texts of the query, which therefore must not be run.
    package var isRedacted = false

    /// Each part scans the nodes' segments once, so there are few of them.
    package static let partCount = 16
    package static let lifetimes = Duration.milliseconds(1)...(.seconds(36_500 * 86_400))

    package init(
        _ query: GrepQuery, _ action: Action, cutoff: HybridTimestamp? = nil,
        expectedCount: Int? = nil
    ) {
        self.query = query
        self.action = action
        self.cutoff = cutoff
        self.expectedCount = expectedCount
    }

    /// The query that finds the documents; each hit is a `DocumentSelection`. An age is measured
    /// from the cutoff, so that it selects the same documents whenever it runs.
    package var searchQuery: GrepQuery {
        var search = query
        search.consistency = .quorum
        search.options.isForChange = true
        if search.output != .keysWithoutMatch { search.output = .keys }
        if let cutoff { search.filter.resolveAges(at: cutoff.wall) }
        return search
    }

    /// Whether the query has an age, and so needs a `cutoff`.
    package var needsCutoff: Bool { query.filter.olderThan != nil || query.filter.newerThan != nil }

    /// Whether a write makes a document too new to match.
    package var sparesLaterWrites: Bool {
        query.filter.olderThan != nil || query.filter.before != nil
    }
}

extension GrepQuery {
    /// Whether the query selects by what values hold, and not only by name, type or age.
    package var selectsByContent: Bool {
        target != .keys && (!pattern.isEmpty || filter.examinesContent || target.isListing)
    }
}

/// The import of one file.
package struct ImportJob: Hashable, Sendable {
    /// The name of the file, for display.
    package var name: String
    /// The size of the file in bytes.
    package var size: Int
    /// A digest of the file's content and of the options, on which all importers must agree.
    package var fingerprint: String
    /// The preferred size of a part in bytes. It is raised if there would be more than
    /// `Job.maxParts`. Parts end at any byte, so an importer has to find the line ends.
    package var partSize: Int

    package init(name: String, size: Int, fingerprint: String, partSize: Int) {
        self.name = name
        self.size = size
        self.fingerprint = fingerprint
        self.partSize = partSize
    }
}

/// The user or token that created a job, and the keys that it could reach at that time.
package struct JobOwner: Hashable, Sendable {
    package var name: String
    /// The generation of the account, which tells it from a later one of the same name; nil for the
    /// certificate of the administrator or of a node.
    package var generation: UInt64?
    /// The topology epoch at the creation. A node with an older one may not know the account.
    package var epoch: UInt64
    /// The keys that the job searches; nil for all keys.
    package var searchScope: KeyScope?
    /// The keys that the job may change; nil for all keys.
    package var writeScope: KeyScope?

    package init(
        name: String, generation: UInt64?, epoch: UInt64 = 0, searchScope: KeyScope? = nil,
        writeScope: KeyScope? = nil
    ) {
        self.name = name
        self.generation = generation
        self.epoch = epoch
        self.searchScope = searchScope
        self.writeScope = writeScope
    }
}
