import { type ChildProcess, fork } from 'node:child_process';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { fileURLToPath } from 'node:url';

import { ExitCause, isCrash } from '../engine-crash.ts';
import type { EngineEvents, EngineProcess } from '../engine.ts';
import { FromHost } from '../host-protocol.ts';
import { NO_TELEMETRY } from '../onnx/onnx-packages.ts';
import { engineEnvironment } from './installed-engine.ts';

const PROGRAM = fileURLToPath(new URL('./inference-host.main.ts', import.meta.url));

/**
 * The environment of a host that computes on the CPU. With one thread in libuv's pool, sampling follows its batch without a pause, on the
 * core that has the logits in its cache. A GPU's batches are so short that it needs several threads to sample for its streams.
 */
export const SERIAL_POOL = { UV_THREADPOOL_SIZE: '1' } as const;

/** Metal's binary would otherwise compute large batches on the GPU, even without any layer there. */
export const ONLY_CPU = { GGML_OP_OFFLOAD_MIN_BATCH: '1000000000' } as const;

/** Reads a child process's output line by line. The stream is missing if the spawn failed for lack of file descriptors. */
export function readLines(stream: Readable | null | undefined, onLine: (line: string) => void): void {
  if (stream === null || stream === undefined) return;
  createInterface({ input: stream, crlfDelay: Infinity }).on('line', (line) => {
    if (line.trim() !== '') onLine(line.slice(0, 2000));
  });
}

/**
 * Starts an inference host with this environment and none of this process's Node flags.
 *
 * @param isDedicated runs it at normal instead of low priority
 * @param isOnnx its engine is ONNX Runtime instead of node-llama-cpp
 */
export function forkHost(
  environment: Readonly<Record<string, string>>,
  events: EngineEvents,
  isDedicated = false,
  isOnnx = false,
): EngineProcess {
  // Node runs TypeScript directly. The parent's flags are dropped, because they may belong to a debugger or a test runner.
  const child: ChildProcess = fork(PROGRAM, [...(isDedicated ? ['--normal-priority'] : []), ...(isOnnx ? ['--onnx'] : [])], {
    // Without the cache, each thread would load and keep Node's TypeScript compiler.
    env: { ...engineEnvironment(environment), ...(isOnnx && NO_TELEMETRY), NODE_COMPILE_CACHE: process.env['NODE_COMPILE_CACHE'] },
    execArgv: [],
    serialization: 'advanced',
    stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
    // A separate process group, so that Ctrl-C reaches only the agent, which lets running completions finish.
    detached: process.platform !== 'win32',
  });
  const exitCause = new ExitCause();
  let over = false;

  const onLine = (line: string): void => {
    exitCause.read(line);
    events.onLine(line);
  };
  const exit = (how: string, crashed = false): void => {
    if (over) return;
    over = true;
    events.onExit(exitCause.explain(how), crashed);
  };
  child.on('exit', (code, signal) =>
    exit(signal === null ? `the inference host ended with code ${code}` : `the inference host ended by ${signal}`, isCrash(code, signal)),
  );
  // A process that could not be started emits no exit. Other errors concern the IPC channel, and an exit follows them.
  child.on('error', (error) => {
    if (child.pid === undefined) exit(`the inference host could not be started: ${error.message}`);
  });
  readLines(child.stdout, onLine);
  readLines(child.stderr, onLine);
  child.on('message', (oneOrMany) => {
    for (const raw of [oneOrMany].flat()) {
      if (over) return;
      const message = FromHost.safeParse(raw);
      if (message.success) events.onMessage(message.data);
      else events.onFault(`the inference host sent an invalid message: ${message.error.issues[0]?.message ?? 'unknown'}`);
    }
  });

  return {
    pid: child.pid,
    send(message) {
      if (!over && child.connected) child.send(message, () => {});
    },
    kill() {
      child.kill('SIGKILL');
    },
  };
}
