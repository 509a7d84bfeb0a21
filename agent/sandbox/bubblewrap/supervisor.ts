import type { ChildProcess } from 'node:child_process';
import { setTimeout as sleep } from 'node:timers/promises';

import type { ExecChannel, ExecCommand } from '#contract/exec/exec.ts';
import type { Cancellable } from '#runtime/actor/host.ts';
import { lowerSessionPriority } from '#runtime/os/priority.ts';
import { signalGroup } from '#runtime/os/process-group.ts';
import { isAlive } from '#runtime/os/processes.ts';

import type { Cgroup } from '../cgroup.ts';
import { type CommandEnd, graceOf, type TreeCommand, type TreeOptions } from '../process-tree.ts';
import { type EnteredProcess, enteredProcess } from './entered-process.ts';
import { pipeOf } from './launch.ts';
import type { NetworkPort } from './network-port.ts';
import { checkFields, encodeMessage, entryFields, listOf, readReports, type Report } from './supervisor-link.ts';
import type { TreeFolder } from './tree-folder.ts';

/** How long the supervisor may take to kill a command and deliver its last output. */
const KILL_MS = 2000;
const EMPTY_WITHIN_MS = 60_000;

export interface StartedSupervisor {
  /** Bubblewrap. */
  readonly child: ChildProcess;
  readonly pid: number;
  /** Resolves to the reason when bubblewrap has exited. */
  readonly ended: Promise<string>;
  readonly cgroup: Cgroup | undefined;
  readonly port: NetworkPort | undefined;
}

type State = 'idle' | 'preparing' | 'running' | 'ended';
/** Returns the limit that a command has exceeded. It gets no report if the supervisor has died. */
type FindExceededLimit = (report?: ExitReport) => CommandEnd['exceeded'];
type ExitReport = Extract<Report, { type: 'exit' }>;

/**
 * The agent's side of supervisor.pl, which runs one command at a time.
 *
 *   idle ──run──▶ preparing ──▶ running ──▶ idle        any state ──the death of the supervisor──▶ ended
 */
export class Supervisor {
  /** Resolves when no process of the sandbox is left. */
  readonly lost: Promise<CommandEnd>;
  /** The memory of the sandbox's System V objects, which only the supervisor can see. It is zero under a cgroup. */
  systemVBytes = 0;
  /** See `TreeFiles.readyMs`. */
  readyMs = 0;
  readonly #started: StartedSupervisor;
  readonly #scheduler: TreeOptions['scheduler'];
  readonly #findExceededLimit: FindExceededLimit;
  /** The running commands of `corpgrid exec`, by id. Ended ones are removed, because they may hold megabytes of unread output. */
  readonly #entered = new Map<number, EnteredProcess>();
  readonly #ready = Promise.withResolvers<void>();
  #enteredSoFar = 0;
  #state: State = 'idle';
  #current: { readonly command: TreeCommand; readonly resolve: (end: CommandEnd) => void } | null = null;
  #onDrained: (() => void) | undefined;
  #isFrozen = false;
  #killTimer: Cancellable | undefined;

  constructor(started: StartedSupervisor, scheduler: TreeOptions['scheduler'], findExceededLimit: FindExceededLimit) {
    this.#started = started;
    this.#scheduler = scheduler;
    this.#findExceededLimit = findExceededLimit;
    this.lost = this.#serve(lowerSessionPriority(scheduler, started.child.pid ?? started.pid));
  }

  get state(): State {
    return this.#state;
  }

  /** Resolves when bubblewrap has made all mounts, or the sandbox has ended. */
  get ready(): Promise<void> {
    return this.#ready.promise;
  }

  get isEntered(): boolean {
    return this.#enteredSoFar > 0;
  }

  enter({ command = [], terminal }: ExecCommand): ExecChannel {
    const id = this.#enteredSoFar++;
    const entered = enteredProcess((name, ...fields) => this.send([name, id, ...fields]));
    this.#entered.set(id, entered);
    if (this.#state === 'running') this.send(['enter', id, terminal?.rows ?? 0, terminal?.columns ?? 0, ...command]);
    else entered.receive('X');
    return entered.channel;
  }

  run(command: TreeCommand, files: Awaited<ReturnType<TreeFolder['handOver']>>): Promise<CommandEnd> {
    this.#state = 'preparing';
    return new Promise((resolve) => {
      this.#current = { command, resolve };
      this.#started.port?.serve(command.proxy?.accept);
      const settings = [files.stdin, files.stdout, command.maxFileBytes, command.cwd ?? ''];
      const own = entryFields(command.entries, (file) => files.sourceOf(file));
      this.send([
        'run',
        ...settings,
        ...listOf(command.argv),
        ...listOf(Object.entries(command.env).flat()),
        ...listOf(command.deleted ?? []),
        ...listOf(checkFields(command.checks)),
        ...own,
      ]);
    });
  }

  send(fields: readonly (string | number)[]): void {
    if (this.#state !== 'ended') pipeOf(this.#started.child, 0).write(encodeMessage(fields));
  }

  setFrozen(isFrozen: boolean): void {
    const { cgroup } = this.#started;
    if (this.#isFrozen === isFrozen) return;
    this.#isFrozen = isFrozen;
    if (cgroup === undefined) this.send([isFrozen ? 'stop' : 'continue']);
    else if (this.#state !== 'ended') cgroup.setFrozen(isFrozen);
  }

  async drainOutput(): Promise<void> {
    if (this.#state !== 'running') return;
    this.send(['drain']);
    await new Promise<void>((resolve) => (this.#onDrained = resolve));
  }

  kill(): void {
    const { child } = this.#started;
    if (this.#state !== 'running') return killSandbox(child);
    this.send(['kill']);
    this.setFrozen(false);
    this.#killTimer ??= this.#scheduler.after(KILL_MS, () => killSandbox(child));
  }

  async #endOthers(code: number | null): Promise<void> {
    const current = this.#current;
    if (current !== null) await graceOf(current.command, code);
    if (this.#current === current) this.send(['kill']);
  }

  #finish(report: ExitReport): void {
    const exceeded = this.#findExceededLimit(report);
    this.#killTimer?.cancel();
    this.#started.port?.serve(undefined);
    this.setFrozen(false);
    this.#state = 'idle';
    this.#onDrained?.();
    for (const entered of this.#entered.values()) entered.receive('X');
    this.#current?.resolve({ ...report.exit, exceeded });
    this.#current = null;
  }

  async #serve(priorityTimer: Cancellable): Promise<CommandEnd> {
    const { child, pid, port, ended } = this.#started;
    try {
      for await (const report of readReports(pipeOf(child, 1))) {
        if (report.type === 'exit') this.#finish(report);
        else if (report.type === 'ready') this.#ready.resolve();
        else if (report.type === 'staleFolder') this.#current?.command.onStaleFolder?.();
        else if (report.type === 'outlived') void this.#endOthers(report.code);
        else if (report.type === 'drained') this.#onDrained?.();
        else if (report.type === 'observed') this.#current?.command.observed?.(report);
        else if (report.type === 'systemV') this.systemVBytes = report.bytes;
        else if (report.type === 'entered') {
          this.#entered.get(report.id)?.receive(report.letter, report.bytes);
          if (report.letter === 'X') this.#entered.delete(report.id);
        } else if (report.type === 'output') await this.#current?.command.output(report.stream, report.bytes);
        else {
          this.#state = 'running';
          if (this.#current?.command.argv.length !== 0) this.readyMs = report.readyMs;
          this.#current?.command.started();
        }
      }
    } catch {
      killSandbox(child);
    }
    this.#state = 'ended';
    this.#ready.resolve();
    this.#onDrained?.();
    for (const entered of this.#entered.values()) entered.receive('X');
    port?.close();
    const reason = await ended;
    priorityTimer.cancel();
    this.#killTimer?.cancel();
    // Bubblewrap exits before the namespace is empty. The supervisor ends only after all other processes have.
    for (let waited = 0; waited < EMPTY_WITHIN_MS && isAlive(pid); waited += 2) await sleep(2);
    for (const pipe of child.stdio) pipe?.destroy();
    const end = { kind: 'lost', reason, exceeded: this.#findExceededLimit() } as const;
    this.#current?.resolve(end);
    return end;
  }
}

/** Kills bubblewrap and the supervisor, whose death ends the namespace. After bubblewrap's exit its guard has done that. */
export function killSandbox(child: ChildProcess): void {
  if (child.exitCode === null && child.signalCode === null) signalGroup(child, 'SIGKILL');
}
