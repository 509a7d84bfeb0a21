import { posix as path } from 'node:path';
import { isDeepStrictEqual } from 'node:util';

import type { Observed } from '#agent/sandbox/process-tree.ts';
import {
  MAX_OBSERVATIONS,
  MAX_RECORD_CHARACTERS,
  MAX_SUBJECT_LENGTH,
  type Observation,
  recordCharacters,
  type WatchRecord,
} from '#contract/agent/watch-record.ts';
import { captureIn } from '#contract/environments/capture.ts';
import type { Cancellable, Scheduler } from '#runtime/actor/host.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';

import type { PreparedAttempt } from '../driver.ts';
import { checkedObservations } from './capture-record.ts';
import { maskText } from './mask-secrets.ts';
import type { BorrowedSandbox } from './sandbox-pool.ts';

/** Turns the file accesses and program starts that a sandbox has traced into the record that is reported with an attempt. */

/** Replaces the observations that exceed the size limits of a record. */
const TRUNCATED: Observation = ['incomplete', 'bound', ''];
/** The pause before a look at a running command's record. It grows whenever there was something new. */
const PEEK = { firstMs: 2000, growth: 1.5, maxMs: 60_000 };

/** The name of an absolute path in a record. It is the same in every kind of sandbox, wherever that keeps the job's folders. */
function nameOf(file: string, { tree }: BorrowedSandbox, isCaptured: boolean): string {
  const { PWD: work = '', HOME: home = '' } = tree.environment;
  const normal = path.resolve(file);
  const below = (folder: string): string | undefined => (`${normal}/`.startsWith(`${folder}/`) ? normal.slice(folder.length) : undefined);
  const inWork = below(work);
  if (inWork !== undefined) return inWork.slice(1).replace(/^~/, './~') || '.';
  if (isCaptured) return normal;
  const inHome = below(home) ?? below(tree.files().tmp);
  if (inHome !== undefined) return `~${inHome}`;
  return below(path.dirname(work)) || (file.startsWith(`${work}/`) ? path.resolve('/work', file.slice(work.length + 1)) : normal);
}

function observationOf(
  { kind, subject, detail }: Observed,
  borrowed: BorrowedSandbox,
  { process }: PreparedAttempt,
  isCaptured: boolean,
): Observation | undefined {
  if (kind === 'refused') return [kind, subject, ''];
  if (kind === 'timeZone' || kind === 'incomplete') return [kind, subject, detail];
  const name = nameOf(maskText(subject, process?.secrets ?? []), borrowed, isCaptured);
  const isGiven = (each: string): boolean => borrowed.own.entries.has(each) || borrowed.shared.entries.has(each);
  if (kind === 'made') {
    const top = /^[/~]|^\.$/.test(name) ? undefined : parentsOf(`${name}/`).find((each) => !isGiven(each));
    return top === undefined ? undefined : [kind, top, ''];
  }
  if (kind === 'created' && /^[/~]/.test(name)) return undefined;
  // An input is missing or created only if the command itself removed it, so that is not recorded. A link's target may really be missing.
  const given = (borrowed.own.entries.get(name) ?? borrowed.shared.entries.get(name))?.kind ?? 'link';
  return (kind === 'missing' || kind === 'created') && given !== 'link' ? undefined : [kind, name, detail];
}

function recordOf(observed: readonly Observed[], borrowed: BorrowedSandbox, request: PreparedAttempt, failed: boolean): WatchRecord {
  const isCaptured = captureIn(request.process?.env) !== undefined;
  const { captured } = borrowed;
  const observations = captured?.known
    ? checkedObservations(observed, borrowed, { ...captured.known, view: captured.view }, request)
    : observed.map((each) =>
        ['seconds', 'unread', 'discarded'].includes(each.kind) ? undefined : observationOf(each, borrowed, request, isCaptured),
      );
  const kept = new Map<string, Observation>();
  let room = MAX_RECORD_CHARACTERS - recordCharacters([TRUNCATED]);
  for (const observation of observations) {
    if (observation === undefined || kept.has(observation.join('\0'))) continue;
    room -= recordCharacters([observation]);
    const fits = room >= 0 && kept.size < MAX_OBSERVATIONS - 1 && observation[1].length <= MAX_SUBJECT_LENGTH;
    const added = fits ? observation : TRUNCATED;
    kept.set(added.join('\0'), added);
  }
  const seconds = observed.reduce((sum, { kind, subject }) => sum + (kind === 'seconds' ? Number(subject) : 0), 0);
  return { observations: [...kept.values()], seconds, failed };
}

/** Passes the record to `PreparedProcess.record`, unless the sandbox did not watch or ended before it could report. */
export function deliverRecord(observed: readonly Observed[], borrowed: BorrowedSandbox, request: PreparedAttempt, failed: boolean): void {
  if (observed.some(({ kind }) => kind === 'seconds')) request.process?.record?.(recordOf(observed, borrowed, request, failed));
}

/** Collects what a sandbox observes of one command, and calls `PreparedProcess.recordSoFar` while it runs. */
export class Observer {
  readonly observed: Observed[] = [];
  readonly #scheduler: Pick<Scheduler, 'after'>;
  readonly #borrowed: BorrowedSandbox;
  readonly #request: PreparedAttempt;
  /** What holds only for the current look. */
  readonly #early: Observed[] = [];
  #count: number | undefined;
  #sent: WatchRecord | undefined;
  #pauseMs = PEEK.firstMs;
  #timer: Cancellable | undefined;

  constructor(scheduler: Pick<Scheduler, 'after'>, borrowed: BorrowedSandbox, request: PreparedAttempt) {
    this.#scheduler = scheduler;
    this.#borrowed = borrowed;
    this.#request = request;
  }

  start(): void {
    const { tree, captured } = this.#borrowed;
    if (captured?.known && this.#request.process?.recordSoFar) this.#timer = this.#scheduler.after(this.#pauseMs, () => tree.peek?.());
  }

  stop(): void {
    this.#timer?.cancel();
  }

  add(each: Observed): void {
    if (each.kind !== 'peeked') return void (each.detail === 'early' ? this.#early : this.observed).push(each);
    const early = this.#early.splice(0);
    const count = this.observed.length + early.length;
    if (count !== this.#count) {
      this.#count = count;
      this.#pauseMs = Math.min(this.#pauseMs * PEEK.growth, PEEK.maxMs);
      const record = recordOf([...this.observed, ...early], this.#borrowed, this.#request, false);
      if (!isDeepStrictEqual(record, this.#sent)) this.#request.process?.recordSoFar?.(record);
      this.#sent = record;
    }
    this.start();
  }
}
