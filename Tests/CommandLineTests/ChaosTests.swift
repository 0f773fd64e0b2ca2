import GrepvineDistCore
import GrepvineJSON
import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

@Suite("The chaos command")
struct ChaosTests {
    private static let report: ChaosReport = {
        var report = ChaosReport()
        var faults = LinkFaults()
        faults.drop = Probability(millionths: 100_000) ?? .never
        faults.delay = .milliseconds(20)
        faults.jitter = .microseconds(1500)
        var cut = LinkFaults()
        cut.isCut = true
        report.rules = [
            ChaosRule(peer: nil, directions: .outgoing, faults: faults, remaining: nil),
            ChaosRule(
                peer: "n2", directions: .incoming, faults: cut,
                remaining: .milliseconds(29_500)),
        ]
        report.counts.dropped = 7
        report.counts.heldBytes = 128
        return report
    }()

    @Test("the table shows each rule's peer, direction, faults and remaining time")
    func table() {
        #expect(
            ChaosFormatter.table(Self.report) == """
                peer  direction     drop  duplicate  delay  jitter  remaining
                all   out            10%         0%   20ms  1500us          -
                n2    in         blocked         0%    0ms     0ms        29s
                dropped 7, delayed 0, duplicated 0, overflowed 0, queued 128 bytes

                """)
        #expect(ChaosFormatter.table(ChaosReport()).hasPrefix("no faults\n"))
    }

    @Test("the JSON output has the same rules and counters as the table")
    func json() {
        let expected = """
            {"rules":[{"peer":null,"direction":"out","faults":{"blocked":false,"drop":"10%",\
            "duplicate":"0%","delay_micros":20000,"jitter_micros":1500},\
            "remaining_milliseconds":null},\
            {"peer":"n2","direction":"in","faults":{"blocked":true,"drop":"0%","duplicate":"0%",\
            "delay_micros":0,"jitter_micros":0},"remaining_milliseconds":29500}],\
            "counts":{"dropped":7,"delayed":0,"duplicated":0,"overflowed":0,"queued_bytes":128}}

            """
        #expect(JSONWriter.line(encoding: Self.report) == expected)
    }

    @Test(
        "a probability is a percentage from 0% to 100%",
        arguments: [
            ("10%", 100_000), ("0.5%", 5_000), ("0%", 0), ("100%", 1_000_000),
            ("0.0001%", 1), ("10", nil), ("101%", nil), ("-1%", nil), ("x%", nil), ("%", nil),
            ("1e1%", nil),
        ] as [(String, UInt32?)])
    func probability(text: String, millionths: UInt32?) {
        #expect(PercentFormat.parse(text)?.millionths == millionths)
    }

    @Test(
        "invalid arguments are rejected before any node is contacted",
        arguments: [
            (["set"], "no fault given; use --drop, --delay, --jitter or --duplicate"),
            (["set", "--drop", "0%"], "no fault given"),
            (
                ["set", "--drop", "10"],
                "--drop: invalid value `10`; expected a percentage from 0% to 100%"
            ),
            (["set", "--delay", "2h"], "--delay: invalid value `2h`"),
            (["set", "--drop", "1%", "--direction", "up"], "expected in, out or both"),
            (["partition", "--drop", "1%"], "`chaos partition` does not support --drop"),
            (
                [],
                "`chaos` requires a subcommand: chaos set, chaos partition, chaos show, chaos heal"
            ),
        ])
    func invalidArguments(_ argv: [String], message: String) async {
        let run = await ToolRun(["chaos"] + argv)
        #expect(run.code == .failure)
        #expect(run.errors.contains(message), "\(run.errors)")
    }
}
