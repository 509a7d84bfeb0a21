import type { ChildProcess } from 'node:child_process';

import { type GpuAccess, type Sandbox, signalIn } from '#agent/sandbox/sandbox.ts';
import { estimateSliceMemory } from '#contract/gguf/slice-memory.ts';
import { MAX_FRAME_BYTES } from '#contract/inference/stage-frame.ts';
import type { Host } from '#runtime/actor/host.ts';
import { signalGroup } from '#runtime/os/process-group.ts';

import { ExitCause, isCrash } from '../engine-crash.ts';
import type { EngineEvents, EngineProcess } from '../engine.ts';
import { readSliceFacts } from '../gguf-header.ts';
import type { HostLimits } from '../host-options.ts';
import { type LoadOptions, shortReason } from '../host-protocol.ts';
import { readLines } from '../llama-cpp/forked-host.ts';
import { backEndFiles } from '../llama-cpp/gpu-packages.ts';
import type { SliceFile } from '../model-file.ts';
import { maxBytes } from '../model-process.ts';
import { createProgressWatchdog, createWatchdog } from '../watchdog.ts';
import { monitorReportOf } from './monitor-line.ts';
import { libraryFolder, stageProgram } from './stage-program.ts';
import { decodeMessages, encodeMessage, FromStage, type RouteCommand, type RouteFailure, type StageSetup } from './stage-protocol.ts';

/** The engine describes every load in hundreds of lines. Only lines that match this pattern are passed on. */
const NOTABLE_LINE = /\b(?:error|failed|GGML_ASSERT|invalid|out of memory|terminate)\b|^(?:bwrap|sandbox-exec):/i;
const HEARTBEATS_PER_TIMEOUT = 3;

export interface StageProcessOptions {
  readonly host: Pick<Host, 'clock' | 'scheduler'>;
  readonly slice: SliceFile;
  readonly sandbox: Sandbox;
  readonly gpus: GpuAccess | undefined;
  readonly environment: Readonly<Record<string, string>>;
  readonly isDedicated: boolean;
  readonly limits: Pick<HostLimits, 'silenceMs' | 'batchMs' | 'frozenMs'>;
  onFrame(frame: Uint8Array): void;
  onRouteFailure(failure: RouteFailure): void;
}

export interface StageProcess extends EngineProcess {
  receive(frame: Uint8Array): void;
  command(command: RouteCommand): void;
}

/** Supervises the process of one stage. It starts with the `load` message, on which its sandbox depends. */
export function startStageProcess(options: StageProcessOptions, events: EngineEvents): StageProcess {
  const { host, slice, sandbox, limits } = options;
  const isHead = slice.layers.to === slice.modelLayers;
  let child: ChildProcess | undefined;
  const exitCause = new ExitCause();
  let isLoaded = false;
  let isOver = false;

  // The inference host watches the head, which has generations. Any other stage must show progress only between receiving a frame and
  // becoming idle.
  const progress = createProgressWatchdog(host, limits, (why) => events.onFault(`the stage ${why}`));
  const heartbeatWatchdog = createWatchdog(host, limits.frozenMs, () => events.onFault(`its process was frozen for ${limits.frozenMs} ms`));

  function armWatchdogs(): void {
    if (isHead || !isLoaded || isOver) return;
    progress.arm();
    heartbeatWatchdog.arm();
  }

  function disarmWatchdogs(): void {
    progress.disarm();
    heartbeatWatchdog.disarm();
  }

  function exit(how: string, crashed = false): void {
    if (isOver) return;
    isOver = true;
    disarmWatchdogs();
    events.onExit(exitCause.explain(how), crashed);
  }

  function write(message: Parameters<typeof encodeMessage>[0]): void {
    if (!isOver) child?.stdin?.write(encodeMessage(message));
  }

  function onLine(line: string, { allowedBytes }: StageSetup): void {
    const report = monitorReportOf(line);
    if (isOver || (report === undefined && !NOTABLE_LINE.test(line))) return;
    if (report === undefined) {
      exitCause.read(line);
      events.onLine(line);
    } else if (report.type === 'outgrown') events.onMessage({ ...report, allowedBytes });
    else if (isHead) events.onMessage({ type: 'alive', computes: report.computes });
    else if (report.isBusy) {
      armWatchdogs();
      heartbeatWatchdog.feed();
      if (report.computes) progress.computes();
    } else disarmWatchdogs();
  }

  const decode = decodeMessages({
    frame(frame) {
      if (frame.length > MAX_FRAME_BYTES) throw new RangeError(`a frame has ${frame.length} bytes`);
      progress.feed();
      heartbeatWatchdog.feed();
      options.onFrame(frame);
    },
    object(value) {
      const message = FromStage.parse(value);
      isLoaded ||= message.type === 'loaded';
      if (message.type === 'routeFailed') options.onRouteFailure(message.failure);
      else events.onMessage(message);
    },
  });

  function spawn(load: LoadOptions): void {
    const setup = setupOf(options, load);
    events.onMessage({ type: 'estimated', memoryBytes: setup.memoryBytes });
    // A cgroup also counts the mapped weights.
    const memoryBytes = setup.allowedBytes + setup.memoryBytes;
    const started = (child = sandbox.spawn(stageProgram({ ...options, slicePath: slice.path, gpu: load.gpu, memoryBytes })));
    // A process that could not be started has no exit.
    started.on('error', (error) => {
      if (started.pid === undefined) exit(`the stage could not be started: ${error.message}`);
    });
    started.on('close', (code, name) => {
      const signal = name ?? signalIn(code);
      if (sandbox.exceededMemory(started)) exit('the stage exceeded its memory limit');
      else exit(signal === null ? `the stage ended with code ${code}` : `the stage ended by ${signal}`, isCrash(code, signal));
    });
    // The pipe breaks when the process ends, which `close` reports.
    started.stdin?.on('error', () => {});
    started.stdout?.on('data', (chunk: Buffer) => {
      try {
        if (!isOver) decode(chunk);
      } catch (error) {
        started.stdout?.destroy();
        events.onFault(`the stage sent an invalid message: ${shortReason(error)}`);
      }
    });
    readLines(started.stderr, (line) => onLine(line, setup));
    write({ type: 'load', options: { ...load, modelPath: slice.path }, setup });
  }

  return {
    get pid() {
      return child?.pid;
    },
    send(message) {
      if (message.type === 'savedBudget') return; // a stage saves no conversations
      if (message.type !== 'load') return write(message);
      try {
        if (!isOver) spawn(message.options);
      } catch (error) {
        events.onMessage({ type: 'loadFailed', reason: shortReason(error) });
      }
      return undefined;
    },
    receive(frame) {
      if (!isLoaded) return;
      armWatchdogs();
      write(frame);
    },
    command: write,
    kill() {
      if (child === undefined) host.scheduler.microtask(() => exit('the stage was not started'));
      else signalGroup(child, 'SIGKILL');
    },
  };
}

/** @throws GridError MODEL_FAILED if the slice is not a valid GGUF file */
function setupOf({ slice, limits }: StageProcessOptions, load: LoadOptions): StageSetup {
  if (load.adapter !== undefined || load.projector !== undefined) throw new Error('a split model takes neither an adapter nor a projector');
  if (load.offload !== undefined) throw new Error('a stage cannot be divided between GPUs and main memory');
  const { layers, modelLayers } = slice;
  const memoryBytes = estimateSliceMemory(readSliceFacts(slice.path), { from: 0, to: layers.to - layers.from }, load);
  return {
    layers,
    modelLayers,
    libraries: libraryFolder(),
    backEnds: load.gpu === 'cuda' || load.gpu === 'vulkan' ? backEndFiles(load.gpu) : [],
    memoryBytes,
    allowedBytes: maxBytes(memoryBytes, load.overheadBytes),
    heartbeatMs: limits.frozenMs / HEARTBEATS_PER_TIMEOUT,
  };
}
