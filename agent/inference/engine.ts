import type { FromHost, ToHost } from './host-protocol.ts';

/**
 * The interface through which `createInferenceHost` drives an inference engine, which is a local process or a remote server. The engine
 * receives one `load` and then generations, and reports on them with the messages of host-protocol.ts.
 *
 * `forkHost` implements it with node-llama-cpp or ONNX Runtime in a child process, and `serveEngine` for llama-server and upstream servers.
 */
export interface EngineProcess {
  /** Undefined if the engine is not a local process. */
  readonly pid: number | undefined;
  /** It runs as a job, which the grid may cancel at any time, and whose attempt reports its failures. */
  readonly isJob?: true;
  send(message: ToHost): void;
  /** Kills the engine. `onExit` follows. */
  kill(): void;
}

/** Callbacks for an engine's messages and its exit. */
export interface EngineEvents {
  onMessage(message: FromHost): void;
  /** The engine must be killed: it sent an invalid message, it is unresponsive, or one of its model files has changed. */
  onFault(reason: string): void;
  /** The engine wrote a line of output. */
  onLine(line: string): void;
  /** The engine has exited; this is the last event. `reason` includes its last line of output. For `crashed`, see `isCrash`. */
  onExit(reason: string, crashed?: boolean): void;
}

/** @param visible environment variables that restrict the engine to its GPUs */
export type StartEngine = (events: EngineEvents, visible?: Readonly<Record<string, string>>) => EngineProcess;
