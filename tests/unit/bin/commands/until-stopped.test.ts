import { EventEmitter } from 'node:events';

import { expect, it } from 'vitest';

import { untilStopped } from '#bin/commands/until-stopped.ts';

function signalled(repeatable?: NodeJS.Signals): {
  send: (signal: NodeJS.Signals, at: number) => void;
  exits: number[];
  stopped: Promise<unknown>;
} {
  const exits: number[] = [];
  const source = Object.assign(new EventEmitter(), { exit: (code: number) => void exits.push(code) });
  let now = 0;
  const { stopped } = untilStopped(source, () => now, undefined, repeatable);
  const send = (signal: NodeJS.Signals, at: number): void => {
    now = at;
    source.emit(signal);
  };
  return { send, exits, stopped };
}

it('one Ctrl-C counts once, even if the terminal, npm and the wrapper each forward it', async () => {
  const { send, exits, stopped } = signalled();
  for (const at of [0, 2, 40, 999]) send('SIGINT', at);
  expect(exits).toEqual([]);
  expect(await stopped).toBe('SIGINT');
});

it('a second signal after one second forces the exit', () => {
  const { send, exits } = signalled();
  send('SIGTERM', 5_000);
  send('SIGINT', 6_000);
  expect(exits).toEqual([130]);
});

it('a signal that the host repeats does not force the exit', () => {
  const { send, exits } = signalled('SIGTERM');
  for (const at of [0, 5_000]) send('SIGTERM', at);
  expect(exits).toEqual([]);
});
