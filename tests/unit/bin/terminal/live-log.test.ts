import { afterEach, expect, it, vi } from 'vitest';

import { LiveLog } from '#bin/terminal/live-log.ts';

afterEach(() => void vi.restoreAllMocks());

function watched() {
  let text = '';
  vi.spyOn(process.stderr, 'write').mockImplementation((data) => ((text += Buffer.from(data).toString()), true));
  const log = new LiveLog();
  let offset = 0;
  return {
    log,
    shown: () => text,
    write: async (part: string, isUnchecked = false) => {
      log.add({ shard: 0, attempt: 1, device: 'a', stream: 'stderr', offset, base64: btoa(part) });
      offset += part.length;
      await log.advance(isUnchecked);
    },
    restart: () => {
      offset = 0;
      log.restart();
    },
  };
}

it('shows nothing of an attempt that is repeated before its first clean record', async () => {
  const { shown, write, restart } = watched();
  await write('wrong\n', true);
  restart();
  await write('one\n', true);
  expect(shown()).toBe('');
  await write('two\n');
  expect(shown()).toBe('one\ntwo\n');
});

it('does not wait for ever for a machine that sends no record', async () => {
  const { log, shown, write } = watched();
  await write('one\n', true);
  vi.spyOn(performance, 'now').mockReturnValue(performance.now() + 60_000);
  await log.advance(true);
  expect(shown()).toBe('one\n');
});

it('skips what each repair writes again, however it is cut', async () => {
  const { shown, write, restart } = watched();
  await write('one\n');
  restart();
  for (const part of ['on', 'e\ntw', 'o\n']) await write(part);
  restart();
  await write('one\ntwo\nthree\n');
  expect(shown()).toBe('one\ntwo\nthree\n');
});

it.for(['one\nother\n', 'one\n'])('sets off a repair whose log %j does not start with what was shown', async (text) => {
  const { log, shown, write, restart } = watched();
  await write('one\nwrong\n');
  restart();
  await write(text);
  await log.flush();
  expect(shown().split(/^the messages above .*\n/m)).toEqual(['one\nwrong\n', text]);
});
