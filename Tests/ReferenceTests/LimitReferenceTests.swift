import Foundation
import Testing

@testable import Grepvine
@testable import GrepvineCLI
@testable import GrepvineDataTypes
@testable import GrepvineDistCore
@testable import GrepvineDocuments
@testable import GrepvineFrontends
@testable import GrepvineHTTP
@testable import GrepvineJSON
@testable import GrepvineNodeCore
@testable import GrepvineQueries
@testable import GrepvineReports
@testable import GrepvineScripting
@testable import GrepvineSearch
@testable import GrepvineServices
@testable import GrepvineTools

@Suite("docs/reference/limits.md")
struct LimitReferenceTests {
    /// The start of a row's subject, and the figures that the row must give.
    private static let constants: KeyValuePairs<String, [String]> = [
        "key |": [count(GrepvineKey.maxLength)],
        "string, or one element": [size(Record.maxValueSize)],
        "Redis databases": [count(DatabaseKeyPrefix.count)],
        "reply that repeats elements": [size(CommandReply.maxSize)],
        "watched keys": [size(WatchState.maxBytes)],
        "Lua memory": [size(LuaEngine.maxMemory)],
        "values that a path selects": [count(JSONEditor.maxValues)],
        "arguments of a command": [size(RESPLimits.protocolMaxBulkLength)],
        "channel name": [count(TransactionContext.maxChannelLength)],
        "subscriptions of a connection": [
            count(Subscriptions.maxPerClient), size(Subscriptions.maxNameBytes),
        ],
        "all patterns together": [count(PatternLimits.maxLength)],
        "a list of fixed strings": [count(PatternLimits.maxListLength)],
        "count of one repetition": [count(PatternLimits.maxRepetition)],
        "nesting of a pattern": [count(PatternLimits.maxNesting)],
        "length with repetitions": [count(PatternLimits.maxPositions)],
        "ways to skip optional parts": [count(PatternLimits.maxTransitions)],
        "`--and` and `--not`": [count(GrepFilter.maxPatterns)],
        "globs; fields": [count(GrepFilter.maxGlobs), count(GrepQuery.maxFields)],
        "a JSON condition": [count(JSONFilter.maxPaths), count(JSONPath.maxSteps)],
        "versions that a query names": [
            count(GrepQuery.maxKeyVersions), size(GrepQuery.maxKeyVersionBytes),
        ],
        "result lines of one document": [size(HitList.maxHitBytes)],
        "match ranges of a line": [count(GrepJSONLinesEncoder.maxMatches)],
        "decoded size of a value": [size(DecodedValue.maxBytes)],
        "layers of compression": [count(DecodedValue.maxDepth)],
        "feeds of a cluster": [
            count(JournalService.maxSubscriptions), count(JournalService.maxFollowers),
        ],
        "unfinished jobs": [count(JobIndex.maxUnfinished), count(JobIndex.maxUnfinishedPerOwner)],
        "a finished job is kept": [count(JobIndex.maxFinished)],
        "`Idempotency-Key`": [count(IdempotentIngest.maxKeyLength)],
        "nesting of an ingested document": [count(IngestScanner.maxDepth)],
        "columns of a table": [count(RowScanner.maxCells), size(TableHead.maxSize)],
        "keys among which": [
            count(ImportedKeys.maxComparedKeys), count(HTTPIngestHandler.maxComparedKeys),
        ],
        "rules |": [count(PrefixRule.maxCount), size(PrefixRule.maxTotalSize)],
        "prefix |": [count(PrefixRule.maxPrefixLength)],
        "schema |": [size(DocumentSchema.maxSize), count(JSONValue.maxDepth)],
        "document under a schema": [
            count(DocumentSchema.maxDocumentDepth), size(SchemaValidator.maxGrowth),
        ],
        "request line and headers": [
            size(HTTPHeadDecoder.maxSize), count(HTTPHeadDecoder.maxHeaderCount),
        ],
        "chunk extensions": [size(HTTPBodyDecoder.maxMetadataSize)],
        "page of a listing": [
            count(KeyListHandler.defaultLimit), count(KeyListHandler.limits.upperBound),
        ],
        "concurrent requests for them": [count(KeyspaceQueryCoordinator.maxConcurrentStatistics)],
        "prefixes of a ranking": [count(KeyRanking.maxPrefixes)],
        "keys and content in one result": [size(MCPResult.maxBytes)],
        "`grep` |": [count(MCPExcerpt.maxBytes)],
        "`edit` |": [count(MCPWrite.maxAttempts)],
        "`delete` by prefix": [count(MCPPrefixDelete.maxKeys)],
        "concurrent calls of one": [count(MCPStdioSession.maxCalls)],
        "users and tokens": [count(AccountChange.maxAccounts), size(AccountChange.maxTotalSize)],
        "one user": [size(AccountChange.maxAccountSize)],
        "partitions": [count(Partition.count)],
        "voters": [count(Topology.maxCouncilSize)],
        "spans of a node": [count(OpenSpan.maxDescendants), count(SpanRecorder.maxOpenSpans)],
        "background refreshes": [count(FlightTable.maxRefreshes)],
        "log events and durations": [count(ClientInstruments.maxQueuedReports)],
    ]

    /// The start of a row's subject, and the flags whose defaults the row must give.
    private static let defaults: KeyValuePairs<String, [String]> = [
        "string, or one element": ["max-value-size"],
        "data and indexes": ["max-memory"],
        "CPU time of a script": ["script-time-limit"],
        "connections on all ports": ["max-connections"],
        "time to send a request": ["client-timeout"],
        "each of a node's two tables": ["tracking-memory"],
        "concurrent greps": ["grep-max-concurrent"],
        "history of a node": ["journal-memory"],
        "time for which history": ["journal-retention"],
        "body of an ingest": ["ingest-max-body"],
        "body with an `Idempotency-Key`": ["ingest-max-idempotent"],
        "time for which that key": ["ingest-key-window"],
        "line of an imported file": ["max-line-size"],
        "one key of a migration": ["max-key-size"],
        "replicas": ["replicas"],
        "hints of a node": ["hints-memory", "hints-memory-per-node", "hints-age"],
        "traced requests": ["trace-max-rate"],
    ]

    private static func count(_ number: Int) -> String {
        number < 1000 ? "\(number)" : count(number / 1000) + String(format: ",%03d", number % 1000)
    }

    private static func size(_ bytes: Int) -> String {
        let units = [("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)]
        let (name, unit) = units.first { bytes.isMultiple(of: $0.1) } ?? ("bytes", 1)
        return "\(count(bytes / unit)) \(name)"
    }

    /// Returns the default of a flag, such as `64m`, as the page writes it.
    private static func figure(of flag: String) throws -> String {
        let texts: [String] = Setting.all.filter { $0.flag == flag }.compactMap {
            if case .text(let text) = $0.defaultValue { text } else { nil }
        }
        let match = try #require(texts.first?.wholeMatch(of: #/(\d+)([mgsh]?)/#), "--\(flag)")
        let number = try #require(Int(match.1))
        let units: [Substring: String] = [
            "m": " MiB", "g": " GiB", "s": " s", "h": number == 1 ? " hour" : " hours",
        ]
        return count(number) + units[match.2, default: ""]
    }

    private static func expect(_ figures: [String], inRow subject: String, of page: String) throws {
        let rows = page.split(separator: "\n").filter { $0.hasPrefix("| \(subject)") }
        try #require(rows.count == 1, "\(rows.count) rows begin with \(subject)")
        // Without the punctuation after it, each figure stands between spaces.
        let row = rows[0].replacing(#/[,;.:] /#, with: " ")
        #expect(figures.filter { !row.contains(" \($0) ") } == [], "\(rows[0])")
    }

    @Test("the page gives the values of the constants")
    func fixedLimits() throws {
        let page = try GeneratedFile.read("docs/reference/limits.md")
        for (subject, figures) in Self.constants {
            try Self.expect(figures, inRow: subject, of: page)
        }
    }

    @Test("the page gives the defaults of the flags")
    func defaultLimits() throws {
        let page = try GeneratedFile.read("docs/reference/limits.md")
        for (subject, flags) in Self.defaults {
            try Self.expect(flags.map(Self.figure), inRow: subject, of: page)
        }
    }
}
