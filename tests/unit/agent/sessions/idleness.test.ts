import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { setImmediate as settled } from 'node:timers/promises';

import { expect, it } from 'vitest';

import { isAnyGpuBusy } from '#agent/drivers/process/sessions/gpu-work.ts';
import { writesFingerprint } from '#agent/drivers/process/file-writes.ts';
import { UserInput } from '#agent/sessions/user-input.ts';
import { type WatchedSession, watchIdle } from '#agent/drivers/process/sessions/watch-idle.ts';
import { manualTiming } from '#tests/support/manual-timing.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const request = (target: string, ...headers: string[]) =>
  [`${target} HTTP/1.1`, 'User-Agent: Mozilla/5.0', ...headers, '\r\n'].join('\r\n');

it('the polls and pongs of an open tab are no input', () => {
  const input = new UserInput();
  function inputsOf(...chunks: string[]): number {
    const before = input.count;
    for (const chunk of chunks) input.received(chunks, Buffer.from(chunk, 'latin1'));
    return input.count - before;
  }
  const polls = (at: number) => [request(`GET /api/kernels?${at}`), request(`PUT /lab/api/workspaces/a?${at}`, 'Content-Length: 2'), '{}'];
  expect([inputsOf(...polls(1)), inputsOf(...polls(2))]).toEqual([2, 0]);
  expect(inputsOf(request('PUT /lab/api/workspaces/a', 'Content-Length: 3'))).toBe(1);
  expect(inputsOf(request('GET /api/kernels', 'Sec-Fetch-User: ?1'), 'GET /api/kernels HTTP/1.1\r\nUser-Agent: curl\r\n\r\n')).toBe(2);
  const upgrade = request('GET /api/kernels', 'Upgrade: websocket');
  expect([inputsOf(upgrade, '\x8a\x80mask'), inputsOf(upgrade, '\x82\x81maskx'), inputsOf('SSH-2.0', 'x')]).toEqual([0, 1, 2]);
});

/** What a session says in two hours, with the minute. */
async function eventsOf(changes: (seconds: () => number) => Partial<WatchedSession>): Promise<string[]> {
  const timing = manualTiming(0);
  const seconds = () => timing.now() / 1_000;
  const events: string[] = [];
  const note = (text: string) => void events.push(`${seconds() / 60} ${text}`);
  const watch = watchIdle(
    { after: (ms, run) => ({ cancel: timing.after(ms, run) }) },
    {
      idleSeconds: 3_600,
      timeoutSeconds: () => 86_400,
      writes: async () => '',
      ranSeconds: seconds,
      cpuSeconds: async () => 0.04 * seconds(),
      isGpuBusy: undefined,
      inputs: () => 0,
      isConnected: () => true,
      note,
      end(reason) {
        note(reason);
        void watch.stop();
      },
      ...changes(seconds),
    },
  );
  for (; seconds() < 7_200; await settled()) timing.advance(20_000);
  return events;
}

it('a session ends after a warning, unless it computes, gets input, is suspended or has no connection', async () => {
  expect((await eventsOf(() => ({}))).join()).toMatch(/^50 warning: .* ends in 10m .*,60 the session ended [^,]*$/);
  const returned = await eventsOf((seconds) => ({ inputs: () => Number(seconds() >= 3_300) }));
  expect(returned.map((event) => Number.parseInt(event, 10))).toEqual([50, 55, 105, 115]);
  expect(await eventsOf((seconds) => ({ cpuSeconds: async () => 0.06 * seconds() }))).toEqual([]);
  for (const changes of [{ isGpuBusy: async () => true }, { isConnected: () => false }, { ranSeconds: () => 1 }])
    expect(await eventsOf(() => changes)).toEqual([]);
});

it('only the work of the session’s own GPU counts', async () => {
  const ask = async () => 'GPU-a, 9\nGPU-b, 10\nGPU-c, [N/A]\n';
  const busy = ['GPU-a', 'GPU-b', 'GPU-c', 'GPU-d'].map((uuid) => isAnyGpuBusy([{ backend: 'cuda', uuid, pci: null }], '/none', ask));
  expect(await Promise.all(busy)).toEqual([false, true, false, false]);
});

it('a session that writes files is not idle, even if it writes just before its end', async () => {
  expect(await eventsOf((seconds) => ({ writes: async () => String(Math.floor(seconds() / 1_000)) }))).toEqual([]);
  expect(await eventsOf((seconds) => ({ writes: async () => String(seconds() > 3_590) }))).toContain('60 the session is no longer idle');
});

it('writes and deletions count, except in hidden files', async () => {
  const folder = await temporaryFolder('writes');
  const seen = [await writesFingerprint(folder, { skipsHidden: true })];
  mkdirSync(`${folder}/notes/.jupyter`, { recursive: true });
  for (const name of ['notes/.jupyter/workspace', '.state', 'notes/a', 'notes/a']) {
    writeFileSync(`${folder}/${name}`, 'x', { flag: 'a' });
    seen.push(await writesFingerprint(folder, { skipsHidden: true }));
  }
  rmSync(`${folder}/notes/a`);
  seen.push(await writesFingerprint(folder, { skipsHidden: true }));
  expect(seen.map((each) => seen.indexOf(each))).toEqual([0, 0, 0, 3, 4, 0]);
});

it('a session lends its cores until it computes', async () => {
  const lends: boolean[] = [];
  await eventsOf((seconds) => ({ cpuSeconds: async () => (seconds() < 80 ? 0 : 10), lendCores: (now) => lends.push(now) }));
  expect(lends.slice(0, 6)).toEqual([false, true, true, false, false, true]);
});

it('a session warns again before a changed time limit', async () => {
  const events = await eventsOf((seconds) => ({ inputs: seconds, timeoutSeconds: () => (seconds() < 3_300 ? 3_600 : 7_200) }));
  expect(events.map((event) => /^(\d+) .* in 10m; `corpgrid jobs JOB --time/.exec(event)?.[1])).toEqual(['50', '110']);
});
