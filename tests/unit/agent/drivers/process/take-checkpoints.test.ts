import { createReadStream, mkdtempSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { setImmediate } from 'node:timers/promises';

import { describe, expect, it } from 'vitest';

import type { DriverCheckpoints, RunningProcess } from '#agent/drivers/driver.ts';
import { readFileSet } from '#runtime/files/file-set.ts';
import { anySandbox, commandDriver } from '#tests/support/command-driver.ts';
import type { Command } from '#tests/support/run-command.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

const OWNER = { module: 'a'.repeat(64), inputDigest: 'b'.repeat(64) };
const NEVER_MS = 3_600_000;
/** Counts its signals in the checkpoint directory, starting from what it finds there. */
const COUNTER = `$| = 1; $file = "$ENV{CORPGRID_CHECKPOINT_DIR}/count"; $count = open($in, "<", $file) ? <$in> : 0;
  $SIG{USR1} = sub { open $out, ">", "$file.new"; print $out ++$count; close $out; rename "$file.new", $file };
  print "ready $count\\n"; sleep 1 for 1 .. 100`;

describe.runIf(anySandbox.takesPrograms)('checkpoints of a command', () => {
  const { folder, run } = commandDriver({ sandbox: anySandbox });

  function start(command: Command, order: Partial<DriverCheckpoints> = {}) {
    const abort = new AbortController();
    const attempt = {
      made: [] as { file: string; steps: number }[],
      log: '',
      makeOne() {},
      running: undefined as RunningProcess | undefined,
    };
    const checkpoints = {
      everyMs: NEVER_MS,
      folder: mkdtempSync(path.join(folder, 'checkpoints-')),
      ...OWNER,
      made: (file: string, steps: number) => void attempt.made.push({ file, steps }),
      started: (makeOne: () => void) => void (attempt.makeOne = makeOne),
      ...order,
    };
    const finished = run({
      ...command,
      checkpoints,
      signal: abort.signal,
      started: (running) => (attempt.running = running),
      log: (_stream, bytes) => (attempt.log += Buffer.from(bytes).toString()),
    });
    return Object.assign(attempt, {
      finished,
      folder: checkpoints.folder,
      logged: (text: string) => waitUntil(`it logs ${text}`, () => attempt.log.includes(text)),
      async checkpoint(count: number) {
        await waitUntil(`checkpoint ${count} is made`, () => attempt.made.length >= count);
        return attempt.made[count - 1] ?? expect.unreachable();
      },
      async stop() {
        abort.abort();
        expect((await finished).result).toMatchObject({ reason: 'stopped' });
      },
    });
  }

  it('cause a warning if the directory stays empty beyond an interval', async () => {
    const codes: string[] = [];
    const process = { warn: ({ code }: { code: string }) => void codes.push(code) };
    await start({ run: 'true', process }).finished;
    await start({ run: 'echo 1 > $CORPGRID_CHECKPOINT_DIR/step', process }, { everyMs: 1 }).finished;
    expect(codes).toEqual([]);
    const attempt = start({ run: 'echo 1 > last.ckpt; sleep 100', process }, { everyMs: 10 });
    await attempt.logged('no checkpoint yet. The program must save its state in $CORPGRID_CHECKPOINT_DIR');
    await attempt.stop();
    expect(codes).toEqual(['checkpoint']);
  });

  it('signal the program below wrapper shells and beside helpers, and resume with a higher step', async () => {
    const wrapped = `bash -c 'trap "echo wrapper ended" EXIT; sleep 100 || echo helper ended & perl -e "$COUNTER"; echo program ended'; echo shell ended`;
    const command = { run: wrapped, process: { env: { COUNTER } } };
    const first = start(command, { signal: 'SIGUSR1' });
    await first.logged('ready');
    first.makeOne();
    await first.checkpoint(1);
    first.makeOne();
    const { file, steps } = await first.checkpoint(2);
    await first.stop();
    expect([first.log, steps, readdirSync(first.folder)]).toEqual(['ready 0\n', 2, ['1', '2']]);

    const second = start(command, { signal: 'SIGUSR1', from: file, everyMs: 50 });
    const next = await second.checkpoint(1);
    await second.stop();
    expect([second.log, next.steps]).toEqual(['ready 2\n', 3]);
  });

  it('hold regular files only, and skip a directory whose contents have not changed', async () => {
    const script = `cd "$CORPGRID_CHECKPOINT_DIR"; mkdir sub; printf 1 >sub/state; ln -s /etc/passwd link; mkfifo fifo
      trap 'printf 1 >sub/state; echo same; trap "printf 2 >sub/state" USR2; sleep 0.4; echo done' USR2; echo ready; for n in $(seq 2000); do sleep 0.05; done`;
    const attempt = start({ run: script }, { signal: 'SIGUSR2' });
    await attempt.logged('ready');
    attempt.running?.pause();
    attempt.makeOne();
    const { file } = await attempt.checkpoint(1);
    attempt.running?.resume();
    attempt.makeOne();
    await attempt.logged('done');
    attempt.makeOne();
    const second = await attempt.checkpoint(2);
    await attempt.stop();
    const names = await readFileSet(createReadStream(file), ({ entries }) => entries.map((entry) => entry.path));
    expect(names).toEqual(['files/sub/state', 'state.json']);
    expect(readFileSync(second.file, 'utf8').split('\n')[2]).toBe(`2${JSON.stringify({ ...OWNER, step: 2 })}`);
  });

  it('do not kill the commands that a shell with a handler is starting', async () => {
    const attempt = start({ run: ['bash', '-c', 'trap : USR1; echo ready; while :; do /bin/true || echo killed; done'] });
    await attempt.logged('ready');
    const tree = attempt.running?.sandbox?.() ?? expect.unreachable();
    const handlers = new Set<number>();
    for (let n = 0; n < 200; n++, await setImmediate()) handlers.add(await tree.signalHandlers('SIGUSR1'));
    await attempt.stop();
    expect([attempt.log, [...handlers]]).toEqual(['ready\n', [1]]);
  });

  it('are still made when the program is paused before it has answered the signal', async () => {
    const script = `$| = 1; $SIG{USR1} = sub { print "signalled\\n" }; open $out, ">", "$ENV{CORPGRID_CHECKPOINT_DIR}/state"; syswrite $out, "x";
      print "ready\\n"; sleep 1 for 1 .. 100`;
    const attempt = start({ run: ['perl', '-e', script] }, { signal: 'SIGUSR1' });
    await attempt.logged('ready');
    attempt.makeOne();
    await attempt.logged('signalled');
    attempt.running?.pause();
    expect((await attempt.checkpoint(1)).steps).toBe(1);
    await attempt.stop();
  });

  it('are made at the interval without a signal, and refused for another shard or when damaged', async () => {
    const attempt = start({ run: 'echo state >"$CORPGRID_CHECKPOINT_DIR/state"; sleep 100' }, { everyMs: 50 });
    const { file } = await attempt.checkpoint(1);
    await attempt.stop();
    const damaged = path.join(folder, 'damaged');
    writeFileSync(damaged, readFileSync(file, 'utf8').replace('\nstate\n', '\nstale\n'));
    for (const order of [{ from: file, module: 'c'.repeat(64) }, { from: file, inputDigest: 'c'.repeat(64) }, { from: damaged }]) {
      const { result, stdout } = await start({ run: 'echo ran' }, order).finished;
      expect([result, stdout]).toEqual([expect.objectContaining({ ok: false, checkpointRefused: true }), '']);
    }
    const resumed = start({ run: 'cd "$CORPGRID_CHECKPOINT_DIR"; echo more >>state; cat state' }, { from: file });
    expect((await resumed.finished).output).toBe('state\nmore\n');
  });

  it('that are too large are reported in the log, and the program continues', async () => {
    const command = { run: 'truncate -s 40M "$CORPGRID_CHECKPOINT_DIR/state"; sleep 100', limits: { memoryMiB: 16 } };
    const attempt = start(command, { everyMs: 50 });
    await attempt.logged('the checkpoint directory was not saved: it has 40 MiB, and the limit is 34 MiB');
    await attempt.stop();
    expect(attempt.made).toEqual([]);
  });
});
