import { expect, it } from 'vitest';

import { ServedError } from '#agent/inference/http-engine/http-client.ts';
import type { Completion, CompletionEnd } from '#agent/inference/http-engine/served-engine.ts';
import { StallWatch } from '#agent/inference/http-engine/stall-watch.ts';
import { CrashGuard, type CrashRecords } from '#agent/models/crash-guard.ts';
import { type Stage, withSystem } from '#tests/support/actors.ts';

const MINUTE = 60_000;
const DONE: CompletionEnd = { outcome: 'stop', promptTokens: 1, completionTokens: 1 };

/** A replica whose server hangs for good at the prompt `hang`, refuses `invalid`, and never answers `slow`. */
function replicaOf({ host }: Stage, records: CrashRecords, isSerial = false) {
  const exit = new AbortController();
  const guard = new CrashGuard({ server: 's', host, ping: async () => {}, records, checkServer: async () => {} });
  const state = { isHung: false, isReplaced: false, ends: [] as string[] };
  const watch = new StallWatch(
    host,
    (reason) => {
      state.isReplaced = true;
      guard.serverFailed(reason, 'hung');
      host.scheduler.after(0, () => exit.abort());
    },
    isSerial,
  );
  exit.signal.addEventListener('abort', () => watch.cancelProbe());
  async function send(prompt: unknown, signal: AbortSignal): Promise<void> {
    state.isHung ||= prompt === 'hang' || (isSerial && prompt === 'slow');
    if (state.isHung || prompt === 'slow') await new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)));
    if (prompt === 'invalid') throw new ServedError('CONTEXT_LENGTH', 'too long');
  }
  const { complete } = guard.guard({
    compute: async () => 0,
    complete: (work) =>
      watch.during(
        (signal) => send('probe', signal),
        async () => {
          await send(work.request.prompt, work.signal);
          watch.onOutput();
          await work.take();
          return DONE;
        },
        work,
      ),
  });
  async function ask(prompt: string, waitMs = 1, fields = {}): Promise<AbortController> {
    const client = new AbortController();
    const signal = AbortSignal.any([client.signal, exit.signal]);
    void complete({ ...fields, request: { prompt }, signal, take: async () => {}, onProgress() {} } as Completion).then(
      () => state.ends.push(`${prompt}: answered`),
      ({ code }: ServedError) => client.signal.aborted || state.ends.push(`${prompt}: ${code}`),
    );
    await host.advance(waitMs);
    return client;
  }
  return { state, ask, stop: () => exit.abort() };
}

it('an innocent request passes its second try, and the usual deadline then holds again', () =>
  withSystem(async (stage) => {
    const records: CrashRecords = new Map();
    const first = replicaOf(stage, records);
    for (const prompt of ['hello', 'invalid', 'hang']) await first.ask(prompt);
    await first.ask('hello', 5 * MINUTE);
    expect(first.state).toMatchObject({
      isReplaced: true,
      ends: ['hello: answered', 'invalid: CONTEXT_LENGTH', 'hang: HOST_LOST', 'hello: HOST_LOST'],
    });
    const second = replicaOf(stage, records);
    await second.ask('hello');
    await second.ask('slow', 4 * MINUTE);
    expect(second.state).toMatchObject({ isReplaced: false, ends: ['hello: answered'] });
    second.stop();
  }));

it.each([
  ['waits', false],
  ['gives up', true],
])('if its client %s and sends it again, it costs others one minute, and then none', (_title, givesUp) =>
  withSystem(async (stage) => {
    const records: CrashRecords = new Map();
    for (const waitMs of [5 * MINUTE, MINUTE]) {
      const { state, ask } = replicaOf(stage, records);
      const client = await ask('hang', 5_000);
      if (givesUp) client.abort();
      await ask(`after ${waitMs}`, waitMs);
      expect(state.isReplaced).toBe(true);
      expect(state.ends.at(-1)).toMatch(/^after \d+: (HOST_LOST|NOT_READY)$/);
    }
    const { state, ask } = replicaOf(stage, records);
    for (const prompt of ['hang', 'hello']) await ask(prompt);
    expect(state.ends).toEqual(['hang: PROMPT', 'hello: answered']);
  }),
);

it('a suspect of a hang that is only slow lets others pass once the server has answered a probe', () =>
  withSystem(async (stage) => {
    const records: CrashRecords = new Map();
    const first = replicaOf(stage, records);
    await first.ask('hang');
    await first.ask('slow', 5 * MINUTE);
    const { state, ask, stop } = replicaOf(stage, records);
    await ask('slow');
    await ask('hello', 10_000);
    expect(state.ends).toEqual(['hello: answered']);
    await stage.host.advance(10 * MINUTE);
    expect(state.isReplaced).toBe(false);
    stop();
  }));

it('a request that has hung the server of another machine is refused after one minute', () =>
  withSystem(async (stage) => {
    const { state, ask } = replicaOf(stage, new Map());
    await ask('hang', 1, { followsHang: true });
    await ask('hello', MINUTE);
    expect(state).toMatchObject({ isReplaced: true, ends: ['hang: PROMPT', 'hello: NOT_READY'] });
  }));

it('a suspect has the usual time on a server that may work on one request at a time', () =>
  withSystem(async (stage) => {
    const { state, ask } = replicaOf(stage, new Map(), true);
    await ask('slow', 5 * MINUTE - 1, { followsHang: true });
    expect(state.isReplaced).toBe(false);
    await stage.host.advance(2);
    expect(state.isReplaced).toBe(true);
  }));

it.each(['is cancelled', 'goes on'])('a harmless suspect that %s is not blamed for what a later request does', (end) =>
  withSystem(async (stage) => {
    const records: CrashRecords = new Map();
    const { state, ask } = replicaOf(stage, records);
    const client = await ask('slow', 1_000, { followsHang: true });
    if (end === 'is cancelled') client.abort();
    await stage.host.advance(20_000);
    await ask('hang', 4 * MINUTE);
    expect(state.isReplaced).toBe(false);
    await stage.host.advance(2 * MINUTE);
    expect(state.isReplaced).toBe(true);
    expect([...records.values()].map(({ verdict }) => verdict)).not.toContain('fatal');
  }),
);
