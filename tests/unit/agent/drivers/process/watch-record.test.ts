import { existsSync, readFileSync } from 'node:fs';

import { describe, expect, it } from 'vitest';

import type { RunningProcess, WorkerSeat } from '#agent/drivers/driver.ts';
import { WatchRecord } from '#contract/agent/watch-record.ts';
import { commandDriver, sandbox } from '#tests/support/command-driver.ts';
import { LANDLOCK_ABI, ownSandbox } from '#tests/support/own-sandbox.ts';
import { type Command, writeLayer } from '#tests/support/run-command.ts';
import { hasFullSandbox } from '#tests/support/sandbox-grade.ts';
import { scriptedWorker } from '#tests/support/scripted-worker.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

const number = (x64: number, arm64: number): number => (process.arch === 'x64' ? x64 : arm64);
const perl = (script: string): string[] => ['perl', '-e', script];
const python = (script: string): string[] => ['python3', '-c', script];
const MANY = Object.fromEntries(Array.from({ length: 320 }, (_, n) => [`many/${n}`, '']));

const KINDS = [
  { name: 'the full sandbox', sandbox, more: {}, runs: hasFullSandbox },
  { name: 'an overlay', sandbox, more: MANY, runs: hasFullSandbox },
  { name: 'the grade own', sandbox: ownSandbox(), more: {}, runs: process.platform === 'linux' },
];

for (const kind of KINDS)
  describe.runIf(kind.runs)(`a watched command in ${kind.name}`, () => {
    const { run, folder } = commandDriver({ sandbox: kind.sandbox });
    const layers = [
      writeLayer(folder, {
        'data/a.csv': '1',
        'main.py': 'import helper, importlib.metadata as m; list(m.distributions())',
        'helper.py': '',
        ...kind.more,
      }),
    ];
    const isOwn = kind.sandbox.own !== undefined;

    async function watched(command: Command) {
      let record: WatchRecord | undefined;
      const finished = await run({ ...command, process: { layers, record: (given) => (record = given), ...command.process } });
      expect(record, JSON.stringify(finished)).toBeDefined();
      const { observations, failed } = WatchRecord.parse(record);
      const of = (wanted: string): string[] => observations.flatMap(([each, subject]) => (each === wanted ? subject : []));
      return {
        ...finished,
        observations,
        failed,
        of,
        missing: of('missing').filter((name) => name === import.meta.filename || !/^\/(etc|usr|lib|bin|var)\//.test(name)),
      };
    }

    it('names what it missed, wherever it started from, and nothing that it was given or only wrote', async () => {
      const script = `cat data/a.csv ../beside ~/.rc /opt/no-such-solver; echo > new; test -e made || echo > made; cat state; echo > state
        echo >> ledger; cat ledger ~/shop.db ~/.cached; touch ~/shop.db ~/.cached
        perl -e 'unlink "helper.py"; -e "helper.py"'; cd data; test -f 'b c.csv'; true`;
      const { missing, of, failed } = await watched({ run: script });
      expect(missing.sort()).toEqual(['/beside', '/opt/no-such-solver', 'data/b c.csv', 'ledger', 'state', '~/.rc', '~/shop.db']);
      expect([of('created'), failed]).toEqual([['made'], false]);
      expect((await watched({ run: 'test -e again' })).missing).toEqual(['again']);
    });

    it('names the missing folder of a file that it could not write', async () => {
      const { missing } = await watched({ run: 'echo > out/a/b; echo > data/new; mkdir -p own/a; echo > own/a/b' });
      expect(missing).toEqual(['out']);
    });

    it('follows the descriptor of a folder, also in a thread', async () => {
      const script = `import os, threading\nthreading.Thread(target=lambda: os.access('gone', 0, dir_fd=os.open('data', 0))).start()`;
      expect((await watched({ run: python(script) })).missing).toContain('data/gone');
    });

    it('tells a listing from Python’s search for modules', async () => {
      const { of } = await watched({ run: 'ls data; python3 main.py' });
      expect([of('listed'), of('present')]).toEqual([['data'], ['data/a.csv']]);
      expect(
        (await watched({ run: python('import pathlib; p = pathlib.Path.cwd(); p.exists(); list(p.glob("*"))') })).of('listed'),
      ).toEqual(['.']);
    });

    it('names its programs and the refused calls, which keep their errors', async () => {
      const { observations, stdout, failed } = await watched({ run: perl(`syscall ${number(101, 117)}, 0, 0, 0, 0; print $!; exit 1`) });
      expect(observations).toContainEqual(['started', '/usr/bin/perl', '']);
      expect(observations).toContainEqual(['refused', 'ptrace', '']);
      expect([stdout, failed]).toEqual(['Operation not permitted', true]);
    });

    it('says that its record is bounded, and keeps the project’s files when other searches fill it', async () => {
      const { of, missing } = await watched({ run: perl('-e "/opt/none/$_" for 1 .. 2000; -e "last"') });
      expect(of('incomplete')).toEqual(['bound']);
      expect(missing).toContain('last');
    });

    it('names the folders of the paths that have no room, or a folder above many of them', async () => {
      const flat = await watched({ run: perl('-e "data/$_" for 1 .. 2000; -e "last"') });
      expect(flat.observations).toContainEqual(['incomplete', 'bound', 'summarized']);
      expect(flat.observations.filter(([kind]) => kind === 'searched')).toEqual([['searched', 'data', '']]);
      expect(flat.missing).toContain('last');
      const nested = await watched({
        run: perl('mkdir "new"; mkdir("new/$_"), -e "new/$_/a", opendir(D, "new/$_"), readdir D for 1 .. 2500'),
      });
      expect(nested.observations).toContainEqual(['searched', 'new', 'below']);
      expect(nested.observations).toContainEqual(['walked', 'new', 'below']);
      expect(nested.observations).not.toContainEqual(['incomplete', 'bound', '']);
    });

    it('has no secret in its record', async () => {
      const { missing } = await watched({ run: 'test -e key-s3cret//value', process: { secrets: ['s3cret//value'] } });
      expect(missing).toEqual(['key-***']);
    });

    it('never sees a call fail because of a signal whose handler lacks SA_RESTART', async () => {
      const script = `$SIG{ALRM} = sub { $signals++ }; syscall ${number(38, 103)}, 0, $timer = pack('q4', 0, 500, 0, 500), 0;
        -e 'main.py' or $failures++ until $signals > 300; $SIG{ALRM} = 'IGNORE'; print 0 + $failures`;
      expect((await watched({ run: perl(script) })).output).toBe('0');
      const shell = 'for n in $(seq 100); do true & for m in 1 2 3 4 5; do test -f main.py || echo lost; done; done; wait';
      expect((await watched({ run: shell })).output).toBe('');
    });

    it('can still interrupt the opening of a pipe with a signal', async () => {
      const script = `system 'mkfifo pipe'; $SIG{ALRM} = sub {}; syscall ${number(38, 103)}, 0, $timer = pack('q4', 0, 5000, 0, 5000), 0;
        sysopen $file, 'pipe', 0; print $!; $SIG{ALRM} = 'IGNORE'`;
      expect((await watched({ run: perl(script) })).output).toBe('Interrupted system call');
    });

    it('is suspended and resumed while it is traced', async () => {
      const started = Promise.withResolvers<RunningProcess>();
      const printed = Promise.withResolvers();
      const script = `trap 'exit 0' USR1; echo ready; while test -f main.py; do true | true; done; exit 1`;
      const finished = watched({ run: script, started: started.resolve, log: printed.resolve });
      const running = await started.promise;
      await printed.promise;
      const tree = running.sandbox?.();
      for (let round = 0; round < 3; round++) {
        running.pause();
        await waitUntil('the suspension', () => tree.isFrozen());
        running.resume();
      }
      await tree.signalHandlers('SIGUSR1');
      expect((await finished).result).toMatchObject({ ok: true });
    });

    it('has a record for each shard of a persistent worker', async () => {
      const seat: WorkerSeat = { worker: null };
      const shard = (input: string) =>
        watched({ run: scriptedWorker(), input, process: { worker: { index: 0, values: {}, startSeconds: 30, seat } } });
      const missed = [(await shard('-e "first"')).missing, (await shard('-e "second"')).missing];
      await seat.worker?.close();
      expect(missed).toEqual([['first'], ['second']]);
    });

    if (kind.more === MANY) {
      it('renames a folder of its inputs, and has the size of a large folder in its record', async () => {
        const { observations, result } = await watched({ run: `ls many; perl -e 'rename "data", "moved" or die'; test -f moved/a.csv` });
        expect(result).toMatchObject({ ok: true });
        expect(observations).toContainEqual(['listed', 'many', '320']);
      });
      return;
    }

    it('sees no call fail because of SIGINT', async () => {
      const script = `$SIG{INT} = sub { $signals++ }; unless ($child = fork) { select undef, undef, undef, 0.001 while kill INT, getppid }
        -e 'main.py' or $failures++ until $signals > 100; kill KILL, $child; $SIG{INT} = 'IGNORE'; print 0 + $failures`;
      expect((await watched({ run: perl(script) })).output).toBe('0');
    });

    it.runIf(process.arch === 'x64')('is not woken by a signal that it ignores', async () => {
      const script = `$SIG{TERM} = sub {}; unless (fork) { select undef, undef, undef, 0.01; exit }
        print syscall 232, syscall(291, 0), $events = ' ' x 12, 1, 100`;
      expect((await watched({ run: perl(script) })).output).toBe('0');
    });

    it('gets a share of the user’s inotify instances, and gets those back that it closes', async () => {
      const script = `push @open, $next while ($next = syscall ${number(294, 26)}, 0) >= 0; print 0 + @open, " $!";
        syscall ${number(3, 57)}, pop @open; syscall(${number(294, 26)}, 0) >= 0 or die`;
      const { output, of } = await watched({ run: perl(script) });
      expect(output).toMatch(/^[1-9]\d* Too many open files$/);
      expect(Number.parseInt(output ?? '')).toBeLessThanOrEqual(Number(readFileSync('/proc/sys/fs/inotify/max_user_instances')) / 4);
      expect(of('refused')).toEqual(['inotify_init1']);
    });

    it.runIf(existsSync('/proc/self/timers'))('has timers', async () => {
      const script = `syscall(${number(222, 107)}, 1, $event = pack('x8 i i x48', 14, 0), $id = '1234') == 0 or die $!`;
      expect((await watched({ run: perl(script) })).result).toMatchObject({ ok: true });
    });

    it('says whether it read the time zone', async () => {
      expect((await watched({ run: 'python3 main.py; date' })).of('timeZone')).toEqual(['', '']);
      const { observations } = await watched({ run: 'python3 main.py' });
      expect(observations.filter(([kind]) => kind === 'timeZone')).toEqual([['timeZone', '', 'start']]);
      expect((await watched({ run: 'cat data/a.csv' })).of('timeZone')).toEqual([]);
    });

    it('sees exactly its cores if its result is compared', async () => {
      const command = { job: 'compared', run: python('import os; os.sched_setaffinity(0, [0]); print(len(os.sched_getaffinity(0)))') };
      expect((await watched({ ...command, process: { exactCores: true, cores: 67 } })).output).toBe('67\n');
    });

    if (isOwn) {
      it('cannot signal its supervisor, or all processes', async () => {
        const { output, of } = await watched({ run: perl('print kill(0, -1), kill(0, getppid), kill(0, $$)') });
        expect([output, of('refused')]).toEqual(['001', ['kill']]);
      });

      it.runIf(LANDLOCK_ABI > 0)('names what Landlock has closed', async () => {
        const { missing, of } = await watched({
          run: `test -f ${import.meta.filename} && cat ${import.meta.filename}; mkdir ${folder}/new`,
        });
        expect([missing, of('denied')]).toEqual([[import.meta.filename], [`${folder}/new`]]);
      });
      return;
    }

    it('has System V memory, which counts even if no process maps it', async () => {
      const fill = (mib: number): string => `shmwrite(shmget(0, 1 << 20, 0600) // die($!), 'x', 0, 1 << 20) or die for 1 .. ${mib}`;
      const limits = { memoryMiB: 32 };
      expect((await watched({ run: perl(fill(4)), limits })).result).toMatchObject({ ok: true });
      const { result } = await run({ run: perl(`${fill(64)}; sleep`), limits });
      expect(result).toMatchObject({ reason: expect.stringContaining('memory limit of 32 MiB') });
    });
  });
