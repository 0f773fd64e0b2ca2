import Testing

/// Finds code in the client library that would not compile on another POSIX system
/// (docs/design/client.md). `ImportTests` keeps the C library's modules out of its Swift targets.
enum PortabilityCheck {
    private static let swiftFolders = ["DistCore", "Transport", "Client"]
    private static let cFolders = ["CPOSIX", "CMsgpack", "COpenSSL", "CZlib"]

    /// Prefixes of names that only Linux has. Some reach Swift through the headers of libraries.
    private static let linuxNames = """
        epoll_ EPOLL eventfd timerfd signalfd inotify accept4 pipe2 ppoll recvmmsg sendmmsg \
        syscall SYS_ _GNU_SOURCE SOCK_NONBLOCK SOCK_CLOEXEC MSG_MORE POLLRDHUP TCP_KEEPIDLE \
        TCP_USER_TIMEOUT TCP_CORK TCP_QUICKACK CLOCK_BOOTTIME CLOCK_MONOTONIC_ gettid getrandom \
        sched_getaffinity sched_setaffinity prctl futex pthread_setname_np memrchr st_mtim \
        ENONET ENOKEY EBADFD EREMOTEIO Glibc CLinux
        """.split(separator: " ")

    private static let portableHeaders: Set<Substring> = Set(
        """
        arpa/inet.h cpuid.h errno.h fcntl.h limits.h netdb.h netinet/in.h netinet/tcp.h poll.h \
        pthread.h sched.h signal.h stdbool.h stddef.h stdint.h stdlib.h string.h sys/socket.h \
        time.h unistd.h msgpack.h zlib.h
        """.split(separator: " "))

    /// The words of a condition that selects particular systems.
    private static let systems: Set<Substring> = ["GREPVINE_LINUX", "GREPVINE_DARWIN", "||"]

    private static func isLinuxName(_ word: some StringProtocol) -> Bool {
        linuxNames.contains { word.utf8.starts(with: $0.utf8) }
    }

    static func violations(in file: SwiftFile) -> [Violation] {
        guard swiftFolders.contains(where: { file.path.hasPrefix("Sources/\($0)/") }) else {
            return []
        }
        let isGuarded = file.file.contains("#if canImport(FoundationEssentials)")
        return file.tokens.filter { token in
            switch (token.kind, token.text) {
            case (.string, let text): text.hasPrefix("/proc/") || text.hasPrefix("/sys/")
            case (.word, "FoundationEssentials"): !isGuarded
            // The poller defines this option for nodes.
            case (.word, "edgeTriggered"): !file.path.hasSuffix("/Poller.swift")
            case (.word, let word): isLinuxName(word)
            case (.mark, _): false
            }
        }.map { Violation(path: file.path, line: $0.line, reason: "`\($0.text)` is not portable") }
    }

    /// Checks the lines of a C file that are outside the branches for Linux and for Darwin.
    static func violations(inC file: TextFile) -> [Violation] {
        guard cFolders.contains(where: { file.path.hasPrefix("Sources/C/\($0)/") }),
            ["c", "h"].contains(file.fileExtension)
        else { return [] }
        var isSpecific: [Bool] = []
        var found: [Violation] = []
        for (index, line) in file.lines.enumerated() {
            let code = line.firstRange(of: "//").map { line[..<$0.lowerBound] } ?? line
            if code.hasPrefix("#el") || code.hasPrefix("#endif") { _ = isSpecific.popLast() }
            if code.hasPrefix("#if") || code.hasPrefix("#el") {
                let condition = code.split(separator: " ").dropFirst()
                isSpecific.append(!condition.isEmpty && systems.isSuperset(of: condition))
            }
            guard !isSpecific.contains(true), let name = unportableName(in: code) else { continue }
            found.append(
                Violation(path: file.path, line: index + 1, reason: "`\(name)` is not portable"))
        }
        return found
    }

    private static func unportableName(in code: Substring) -> Substring? {
        if code.hasPrefix("#include <") {
            let header = code.dropFirst("#include <".count).prefix { $0 != ">" }
            return portableHeaders.contains(header) || header.hasPrefix("openssl/") ? nil : header
        }
        return code.split { !$0.isLetter && !$0.isNumber && $0 != "_" }.first(where: isLinuxName)
    }
}

@Suite("Portability of the client library")
struct PortabilityTests {
    @Test("the client's modules use Linux-only names only in the C shim's branches for Linux")
    func clientIsPortable() {
        #expect(Repository.swiftFiles.flatMap(PortabilityCheck.violations(in:)) == [])
        #expect(Repository.files.flatMap(PortabilityCheck.violations(inC:)) == [])
    }

    /// SwiftPM warns in every dependent about each missing file, whichever targets it builds.
    @Test("on Linux the manifest asks pkg-config only for libraries that every product links")
    func pkgConfig() throws {
        let manifest = try #require(Repository.file("Package.swift"))
        let names = manifest.text.matches(of: /pkgConfig: "([^"]+)"/).map(\.1)
        #expect(names.sorted() == ["openssl", "zlib"])
    }

    @Test(
        "the check finds Swift code that needs Linux",
        arguments: [
            "let code = ENONET", "Glibc.write(1, bytes, 1)", "import FoundationEssentials",
            "try poller.add(socket, token: 1, interest: .edgeTriggered)", #"read("/proc/stat")"#,
        ])
    func findsSwift(_ text: String) {
        for (folder, count) in [("Client", 1), ("Transport", 1), ("Server", 0)] {
            let file = SwiftFile(TextFile(path: "Sources/\(folder)/Planted.swift", text: text))
            #expect(PortabilityCheck.violations(in: file).count == count)
        }
    }

    @Test(
        "the check finds C code that needs Linux, except in a branch for Linux",
        arguments: [
            ("#include <sys/epoll.h>", 1), ("fd = accept4(fd, 0, 0, 0);", 1),
            ("#if GREPVINE_LINUX\n#ifdef A\npipe2();\n#endif\npipe2();\n#endif", 0),
            ("#if GREPVINE_LINUX\n#else\npipe2();\n#endif", 1),
            ("#if GREPVINE_LINUX\n#endif\npipe2();", 1),
            ("#if !GREPVINE_LINUX\npipe2();\n#endif", 1), ("pipe(ends);  // not pipe2", 0),
        ])
    func findsC(_ text: String, _ count: Int) {
        let file = TextFile(path: "Sources/C/CPOSIX/planted.c", text: text)
        #expect(PortabilityCheck.violations(inC: file).count == count)
    }
}
