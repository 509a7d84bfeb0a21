import { onTestFinished } from 'vitest';

import type { AttemptArgs } from '#agent/attempt/attempt.actor.ts';
import { AttemptProtocol } from '#agent/attempt/attempt.protocol.ts';
import type { JobRunner } from '#agent/drivers/driver.ts';
import type { ModelsArgs } from '#agent/models/models.actor.ts';
import { ModelsProtocol } from '#agent/models/models.protocol.ts';
import { openEpochs } from '#agent/link/epochs.ts';
import { openJournal, type Journal } from '#agent/link/journal.ts';
import type { LinkEvents, LinkArgs } from '#agent/link/link-args.ts';
import { linkActor } from '#agent/link/link.actor.ts';
import type { LinkRef } from '#agent/link/link.protocol.ts';
import { watchVitals } from '#agent/telemetry/watch-vitals.ts';
import type { AgentHello, FromAgent, AttemptSpec, VoteMessage } from '#contract/agent/agent-link.ts';
import { UNKNOWN_VITALS, type Vitals } from '#contract/agent/vitals.ts';
import { LEVEL } from '#contract/level.ts';
import { defineActor } from '#runtime/actor/actor.ts';
import type { Host } from '#runtime/actor/host.ts';
import { createSystem } from '#runtime/actor/system.ts';
import { realHost } from '#runtime/host.ts';
import { generateKeyPair } from '#runtime/identity/keys.ts';
import type { Log } from '#runtime/observe/log.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

/** The LinkActor with a link whose other end is the test, and attempts that only report their start. */
export interface Scene {
  /** Its state. */
  readonly folder: string;
  readonly session: LinkRef;
  readonly events: LinkEvents;
  /** What it would send if it connected now. */
  readonly hello: () => AgentHello;
  /** Its sensor readings, and how often it was told to unload all models. */
  readonly machine: { vitals: Vitals; unloads: number };
  /** While `isFull`, the link takes no message. While `isIdle`, a real link would acknowledge each message at once. */
  readonly window: { isFull: boolean; isIdle: boolean };
  /** The logs of completions, as the models actor gets them. */
  readonly logs: ModelsArgs['logs'];
  readonly attempts: AttemptArgs[];
  readonly began: number[];
  /** Fences of attempts that fetched their files while they were queued. */
  readonly prepared: number[];
  /** Fences of attempts that were asked for a checkpoint. */
  readonly asked: number[];
  /** Fences of attempts that were suspended, negated for those that were resumed. */
  readonly suspensions: number[];
  /** Messages to the grid, without heartbeats. */
  readonly reported: FromAgent[];
  readonly heartbeats: Extract<FromAgent, { type: 'beat' }>[];
  /** Its log entries at level info. */
  readonly logged: string[];
  /** Advances time in steps small enough for every due timer to run. */
  readonly pass: (ms: number) => Promise<void>;
}

/** A real host with real files and a clock that the test advances. */
function steppedHost(): Host & { pass(ms: number): void } {
  const real = realHost();
  const { scheduler, clock } = real;
  let [now, timers]: [number, { readonly at: number; readonly run: () => void }[]] = [1_000, []];
  const after = (ms: number, run: () => void): { cancel: () => void } => {
    const timer = { at: now + ms, run };
    timers.push(timer);
    return { cancel: () => void (timers = timers.filter((one) => one !== timer)) };
  };
  return {
    random: () => real.random(),
    clock: { now: () => now, wall: () => clock.wall() },
    scheduler: { microtask: (run) => scheduler.microtask(run), yieldThen: (run) => scheduler.yieldThen(run), after },
    pass(ms) {
      now += ms;
      const due = timers.filter(({ at }) => at <= now);
      timers = timers.filter(({ at }) => at > now);
      for (const { run } of due) run();
    },
  };
}

/** An object that can be spread. */
function withOwnMethods(journal: Journal): Journal {
  return Object.fromEntries(Object.getOwnPropertyNames(Object.getPrototypeOf(journal)).map((name) => [name, journal[name].bind(journal)]));
}

/** @param state the folder of an earlier scene; `maxVotes`: the capacity of its journal; `disk`: wraps the journal; `removed`: resolves when an attempt's folder is removed */
export async function openScene({
  state,
  maxVotes,
  disk = (journal) => journal,
  removed = Promise.resolve(),
  more,
}: {
  more?: Partial<LinkArgs>;
  state?: string;
  maxVotes?: number;
  disk?: (journal: Journal) => Journal;
  removed?: Promise<void>;
} = {}): Promise<Scene> {
  const folder = state ?? (await temporaryFolder('session'));
  const [began, prepared, asked, suspensions]: number[][] = [[], [], [], []];
  const [reported, heartbeats]: [FromAgent[], Scene['heartbeats']] = [[], []];
  const machine: Scene['machine'] = { vitals: UNKNOWN_VITALS, unloads: 0 };
  const vitals = (): Promise<Vitals> => Promise.resolve(machine.vitals);
  const attempts: AttemptArgs[] = [];
  const logged: string[] = [];
  const note = (_fields: object, text: string): void => void logged.push(text);
  const log: Log = { debug: () => {}, info: note, warn: () => {}, error: () => {}, child: () => log };
  let link: Pick<Scene, 'events' | 'hello'> | undefined;
  const window = { isFull: false, isIdle: false };
  const modelArgs = Promise.withResolvers<ModelsArgs>();
  const host = steppedHost();
  const system = createSystem({ name: 'agent', host });
  onTestFinished(() => system.shutdown());
  const session = system.spawn({
    id: 'link',
    actor: linkActor,
    restart: 'permanent',
    args: {
      capabilities: {
        agentVersion: 'test',
        level: LEVEL,
        hostname: 'test',
        os: 'linux',
        arch: 'x64',
        cores: 1,
        memoryBytes: 1,
        slots: 1,
        kinds: ['wasm'],
        gpus: [],
        models: [],
      },
      vitals: await vitals(),
      watchVitals: (received) => watchVitals(host, vitals, received),
      readLoad: () => ({ load: 0, memoryFreeBytes: 0 }),
      key: generateKeyPair(),
      gridUrl: () => 'http://127.0.0.1:1',
      epochs: await openEpochs(folder),
      journal: disk(
        withOwnMethods(await openJournal(folder, log, { clock: realHost().clock, ...(maxVotes !== undefined && { maxVotes }) })),
      ),
      runner: {} as JobRunner,
      cacheFolder: folder,
      workFolder: folder,
      upload: async () => undefined,
      log,
      attempt: defineActor({
        protocol: AttemptProtocol,
        start(context, args: AttemptArgs) {
          const { command, isQueued } = args;
          attempts.push(args);
          (isQueued ? prepared : began).push(command.fence.seq);
          context.onStop(() => removed);
          const nothing = (): void => undefined;
          return {
            start: () => void began.push(command.fence.seq),
            offerAgain: nothing,
            checkpointMade: nothing,
            suspend: () => void suspensions.push(command.fence.seq),
            resume: () => void suspensions.push(-command.fence.seq),
            uploadCheckpoint: nothing,
            checkpointNow: () => void asked.push(command.fence.seq),
          };
        },
      }),
      models: defineActor({
        protocol: ModelsProtocol,
        start(_context, args: ModelsArgs) {
          modelArgs.resolve(args);
          return {
            load: () => undefined,
            unload: () => undefined,
            unloadNow: () => undefined,
            tryModel: () => undefined,
            unloadAll: () => void (machine.unloads += 1),
            cancelLoads: () => undefined,
            unloadIdle: () => undefined,
            limited: () => undefined,
            reviewMemory: () => undefined,
            generate: () => undefined,
            compute: () => undefined,
            cancel: () => undefined,
            stage: () => undefined,
            inUse: () => undefined,
            abandon: () => undefined,
          };
        },
      }),
      // The test doubles use none of it.
      modelArgs: {} as LinkArgs['modelArgs'],
      openLink(events: LinkEvents, hello: () => AgentHello) {
        link = { events, hello };
        const send = (message: FromAgent): 'accepted' | 'full' => {
          if (window.isFull) return 'full';
          if (message.type === 'beat') heartbeats.push(message);
          else reported.push(message);
          return 'accepted';
        };
        const rest = (on: boolean): void => void (window.isIdle = on);
        return { send, rest, close: async () => undefined, state: () => 'open' as const, unacknowledged: () => 0 };
      },
      onRefused: () => undefined,
      onState: () => undefined,
      ...more,
    },
  });
  await session.report(undefined, { timeoutMs: 5_000 });
  if (link === undefined) throw new Error('the session opened no link');
  const idle = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));
  const pass = async (ms: number): Promise<void> => {
    for (let passed = 0; passed < ms; passed += 50) {
      host.pass(50);
      await idle();
    }
    await session.report(undefined, { timeoutMs: 5_000 });
  };
  const { logs } = await modelArgs.promise;
  return {
    folder,
    session,
    machine,
    window,
    logs,
    ...link,
    attempts,
    began,
    prepared,
    asked,
    suspensions,
    reported,
    heartbeats,
    logged,
    pass,
  };
}

export const fence = (seq: number): { epoch: number; seq: number } => ({ epoch: 1, seq });

export function run(seq: number): AttemptSpec {
  return {
    type: 'run',
    partition: 3,
    fence: fence(seq),
    job: '6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e90',
    shard: 0,
    kind: 'wasm',
    module: { sha256: 'a'.repeat(64), size: 1 },
    args: [],
    input: [],
    framed: false,
    inputDigest: 'b'.repeat(64),
    limits: { memoryMiB: 1, timeoutSeconds: 1, outputMiB: 1 },
    terms: { scope: { tenant: 'default' }, cacheSeconds: 86_400 },
    through: [],
    about: { name: 'test', tenant: 'default', submittedBy: 'admin', cores: 1, memoryMiB: 1 },
  };
}

export function vote(seq: number): VoteMessage {
  const { job, shard } = run(seq);
  return {
    type: 'vote',
    fence: fence(seq),
    job,
    shard,
    output: { sha256: 'a'.repeat(64), size: 0 },
    seconds: 1,
    signature: 'b'.repeat(128),
  };
}
