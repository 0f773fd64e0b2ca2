import Glibc
import GrepvineTools

// Ignore SIGPIPE, so that a closed pipe is reported as EPIPE instead of killing the process.
signal(SIGPIPE, SIG_IGN)
let code = await CommandLineTool.run(.ofProcess, on: .process())
exit(code.rawValue)
