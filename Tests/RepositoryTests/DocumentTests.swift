import Foundation
import TestSupport
import Testing

@Suite("Documentation consistency")
struct DocumentTests {
    private static let pages = Repository.files.filter { $0.fileExtension == "md" }
        .map(MarkdownPage.init)

    private static func page(_ path: String) throws -> MarkdownPage {
        try #require(pages.first { $0.file.path == path }, "\(path) is missing")
    }

    @Test("every relative link leads to a file, and every anchor to a heading")
    func linksResolve() {
        let broken = Self.pages.flatMap { page in
            page.links.filter { !Self.resolves($0.target, from: page) }.map {
                Violation(path: page.file.path, line: $0.number, reason: "leads nowhere: \($0.1)")
            }
        }
        #expect(Self.pages.count > 10)
        #expect(broken == [])
    }

    private static func resolves(_ target: String, from page: MarkdownPage) -> Bool {
        guard !target.hasPrefix("https://") else { return true }
        let parts = target.split(separator: "#", maxSplits: 1, omittingEmptySubsequences: false)
        let path =
            parts[0].isEmpty
            ? page.file.path
            : URL(filePath: "/" + page.folder + parts[0]).standardized.path.dropFirst().description
        guard Repository.exists(path) else { return false }
        guard parts.count == 2 else { return true }
        return pages.first { $0.file.path == path }?.anchors.contains(String(parts[1])) ?? false
    }

    @Test("every page and heading that any file cites by its path exists")
    func citationsResolve() throws {
        let citation =
            /docs\/(?:design|guides|internals|operations|reference)\/[a-z-]+\.md(?:#[a-z\d-]+)?/
        let marker = Data("docs/".utf8)
        let cited = Repository.files.filter { Data($0.text.utf8).range(of: marker) != nil }
            .flatMap { file in
                file.lines.filter { $0.utf8.contains(UInt8(ascii: "/")) }
                    .flatMap { $0.matches(of: citation) }
                    .map { (file: file.path, target: String($0.output)) }
            }
        let root = try Self.page("README.md")
        let broken = cited.filter { !Self.resolves($0.target, from: root) }
        #expect(!cited.isEmpty)
        #expect(broken.map { "\($0.file): \($0.target)" } == [])
    }

    @Test("every path that a document names exists")
    func pathsExist() {
        let roots = ["Sources/", "Tests/", "Scripts/", "Snippets/", "bench/", "docs/", ".ci/"]
        let missing = Self.pages.flatMap { page in
            page.codeSpans.filter { span in
                roots.contains(where: span.text.hasPrefix)
                    && span.text.allSatisfy { $0.isLetter || $0.isNumber || "/.+-_".contains($0) }
                    && !Repository.exists(span.text)
            }.map { Violation(path: page.file.path, line: $0.number, reason: "no \($0.text)") }
        }
        #expect(missing == [])
    }

    @Test("every make target that a document names is in the Makefile")
    func targetsExist() throws {
        let makefile = try #require(Repository.file("Makefile"))
        let targets = Set(
            makefile.lines.filter { $0.first?.isLowercase == true }
                .compactMap { $0.split(separator: ":").first.map(String.init) })
        let unknown = Self.pages.flatMap { page in
            page.code.flatMap { number, text in
                Self.makeTargets(in: text).filter { !targets.contains($0) }.map {
                    Violation(path: page.file.path, line: number, reason: "no target \($0)")
                }
            }
        }
        #expect(targets.isSuperset(of: ["deps", "demo", "test", "check", "bench"]))
        #expect(unknown == [])
        let continuous = try #require(Repository.file(".ci/run")).lines
            .filter { $0.hasPrefix("run make ") }.flatMap { Self.makeTargets(in: String($0)) }
        #expect(continuous.contains("check"))
        #expect(targets.isSuperset(of: continuous))
    }

    private static func makeTargets(in code: String) -> [String] {
        let words = code.split { !$0.isLetter && !$0.isNumber && !"-=._".contains($0) }
        return zip(words, words.dropFirst()).filter { $0.0 == "make" }.map { String($0.1) }
    }

    @Test("every Swift code block in a document appears in a compiled snippet")
    func codeCompiles() {
        let snippets = Repository.files.filter { $0.path.hasPrefix("Snippets/") }
            .map { $0.lines.map(\.trimmed).joined(separator: "\n") }
        let unknown = Self.pages.flatMap { page in
            page.swiftBlocks.filter { block in !snippets.contains { $0.contains(block) } }
                .map { "\(page.file.path): \($0)" }
        }
        #expect(unknown == [])
    }

    @Test("every grepvine flag in a document is a declared setting", .long)
    func flagsExist() {
        let declared = Set(
            Repository.swiftFiles.filter {
                ["Sources/grepvine/", "Sources/Tools/", "Sources/Reports/GrepOption"]
                    .contains(where: $0.path.hasPrefix)
            }
            .flatMap(\.tokens).filter { $0.kind == .string }
            .map { Self.normalised($0.text) })
        // The upgrade steps tell users to remove these flags.
        let withdrawn = ["--witnesses"].map(Self.normalised)
        let upgradePages = ["CHANGELOG.md", "docs/operations/upgrades.md"]
        let unknown = Self.pages.flatMap { page -> [Violation] in
            let known = declared.union(upgradePages.contains(page.file.path) ? withdrawn : [])
            return page.code.flatMap { number, text in
                Self.flags(in: text).filter { !known.contains(Self.normalised($0)) }.map {
                    Violation(path: page.file.path, line: number, reason: "no flag \($0)")
                }
            }
        }
        #expect(unknown == [])
    }

    /// Returns the flags in `code` if it is a `grepvine` command line or begins with a flag.
    private static func flags(in code: String) -> [String] {
        let text = code.trimmed
        guard text.hasPrefix("grepvine ") || text.hasPrefix("--") else { return [] }
        return text.split { $0 == " " || $0 == "=" }.filter { $0.hasPrefix("--") }
            .map(String.init)
    }

    /// Normalises a name so that the flag `--max-value-size` equals its key `max.value_size`.
    private static func normalised(_ name: String) -> String {
        name.filter(\.isLetter).lowercased()
    }
}
