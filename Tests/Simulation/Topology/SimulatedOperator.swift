/// The progress of the operator through a `TopologyScript`. The operator judges a step by the
/// newest topology, not by replies, and repeats its request until the step has taken effect.
struct SimulatedOperator {
    /// The session of the operator's requests, which no client or peer uses.
    static let session: UInt64 = 1 << 31

    /// The steps that have not ended, the current one first.
    var steps: [TopologyScript.Step]
    var hasBegunStep = false
    /// The machines of the current step or, until that begins, of the previous one.
    var subjects: [SimulatedMachine] = []
    /// Whether the current step's plan has been aborted.
    var hasAborted = false
    /// The boot of the machine that the current step restarts.
    var stoppedBoot = 0
    /// The index of the next spare machine.
    var nextSpare: Int
    /// The process that owes a reply. With one request at a time, none can affect a later step.
    var awaited: (machine: Int, boot: Int)?
    var requestCount: UInt64 = 0
    /// The time in nanoseconds before which no request is repeated.
    var nextRequestAt: Int64 = 0
    /// The time in nanoseconds before which the current step does not go on.
    var pausedUntil: Int64 = 0
    /// The member that the current step has cut off, and the action that reconnects it.
    var absentMember: (machine: SimulatedMachine, heal: FaultScheduleState.HealAction)?
    /// Whether the last request was refused because it could lose data.
    var wasWarnedOfDataLoss = false

    init(_ plan: SimulationPlan) {
        steps = plan.topologyScript?.steps ?? []
        nextSpare = plan.nodes
    }

    /// Whether a machine has been destroyed and its replicas have not been restored yet.
    var isRestoringReplicas: Bool { hasBegunStep && steps.first?.victims ?? 0 > 0 }
}
