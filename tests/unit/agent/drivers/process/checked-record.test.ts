import { describe, expect, it } from 'vitest';

import { WatchRecord } from '#contract/agent/watch-record.ts';
import { type Capture, captureVariable, PROJECT_SCOPE } from '#contract/environments/capture.ts';
import { realHost } from '#runtime/host.ts';
import { commandDriver, sandbox } from '#tests/support/command-driver.ts';
import { LANDLOCK_ABI, ownSandbox } from '#tests/support/own-sandbox.ts';
import { type Command, writeLayer } from '#tests/support/run-command.ts';
import { hasFullSandbox } from '#tests/support/sandbox-grade.ts';

const USER: Capture = { ...PROJECT_SCOPE, scope: 'user', platform: 'linux', workdir: '/home/ada/study', user: 'ada', home: '/home/ada' };
const perl = (script: string): string[] => ['perl', '-e', script];
const python = (script: string): string[] => ['python3', '-c', script];

/** Looks at a running command every few milliseconds. */
function impatientHost(): ReturnType<typeof realHost> {
  const host = realHost();
  const after: typeof host.scheduler.after = (ms, task) => host.scheduler.after(ms === 2000 || ms === 4500 ? 20 : ms, task);
  return { ...host, scheduler: { ...host.scheduler, after } };
}

const KINDS = [
  { name: 'the full sandbox', sandbox, runs: hasFullSandbox },
  { name: 'the grade own', sandbox: ownSandbox(), runs: process.platform === 'linux' },
];

for (const kind of KINDS)
  describe.runIf(kind.runs)(`a plain job's command in ${kind.name}`, () => {
    const { run, folder } = commandDriver({ sandbox: kind.sandbox, host: impatientHost() });
    const shared = writeLayer(folder, {
      'data/a.csv': '1',
      'main.py': 'import helper',
      'helper.py': '',
      'unused.py': '',
      'bin/tool': '#!/bin/sh',
    });
    const isOwn = kind.sandbox.own !== undefined;

    async function checked(command: Command, view: Partial<Capture> = {}) {
      let record: WatchRecord | undefined;
      const env = captureVariable({ ...USER, ...view });
      const finished = await run({
        job: JSON.stringify({ ...view, hasUnsentInput: undefined, inputType: undefined, hasTerminal: undefined }),
        ...command,
        process: { layers: [shared], env, record: (given) => (record = given), ...command.process },
      });
      const { observations } = WatchRecord.parse(record);
      // The grade `own` does not have the user's paths.
      const plain = (subject: string): string => subject.replace(`${USER.workdir}/`, '').replace(`${USER.home}/`, '~/');
      const of = (wanted: string): string[] => observations.flatMap(([each, subject]) => (each === wanted ? plain(subject) : []));
      expect(observations).toContainEqual(['checked', view.workdir ?? USER.workdir, '']);
      return { ...finished, observations, of };
    }

    it('reports only its project with the scope project, and again for each command', async () => {
      for (const name of ['first', 'first', 'second']) {
        const script = `cat data/a.csv ${name} ../beside ~/.rc /opt/none /etc/none; no-such-program; mkdir made; cat made/x; tar cf new data`;
        const { observations } = await checked({ run: script }, PROJECT_SCOPE);
        expect(observations.map(([each, subject]) => `${each} ${subject}`).sort()).toEqual([
          'checked /work',
          'created made',
          'listing data',
          `missing ${name}`,
          'replaced new',
          'text data/a.csv',
        ]);
      }
    });

    it('reports what is outside the system folders and the caches with the scope user', async () => {
      const { of } = await checked({ run: 'cat gone ~/.rc ~/.cache/x /srv/none/x /etc/none /usr/share/none; true' });
      expect(of('missing')).toEqual(expect.arrayContaining(['gone', '~/.rc', '/srv/none/x']));
      expect(of('missing').filter((name) => /cache|^\/(etc|usr)/.test(name))).toEqual([]);
    });

    it('does not report temporary files, however many they are', async () => {
      const script = `cd $TMPDIR; mktemp; perl -e 'open F, ">", $_ for 1 .. 4100'`;
      const { of } = await checked({ run: script });
      expect([of('created'), of('replaced'), of('listing'), of('incomplete')]).toEqual([[], [], [], []]);
    });

    it('reports the software that no folder has', async () => {
      const script = `no-such-program | wc -l; PATH=$PATH:bin tool; PATH=/usr/local/bin:/usr/bin env cat; /usr/local/bin/wc
        perl -e 'use strict; eval { require No::Such }'; LD_PRELOAD=libnone.so.1 /bin/true; test -e /usr/lib/R/library/none/DESCRIPTION; true`;
      const unfound = (await checked({ run: script })).of('unfound');
      expect(unfound).toEqual(expect.arrayContaining(['/usr/bin/no-such-program', '/usr/local/bin/wc', '/usr/lib/R/library/none']));
      expect(new Set(unfound.map((each) => each.replace(/.*\//, '')))).toEqual(
        new Set(['no-such-program', 'wc', 'Such.pm', 'libnone.so.1', 'none']),
      );
    });

    it('names the missing program of a parent that fails in its own words', async () => {
      const { result } = await checked({ run: perl('exec "no-such-program" or die "no-such-program: $!"') }, PROJECT_SCOPE);
      expect(result).toMatchObject({ reason: expect.stringContaining('a command was not found') });
    });

    it('names the sources that it opened, and the packages of the system’s Python', async () => {
      const { of } = await checked({ run: 'python3 main.py; test -f unused.py; bin/tool' });
      expect([of('source'), of('unfound')]).toEqual([['bin/tool', 'helper.py', 'main.py'], []]);
      expect(of('packages')).toContainEqual(expect.stringMatching(/^\/usr\/.*-packages\n/));
    });

    it.each([
      ['cat data/a.csv', { 'in/a': '' }, ['']],
      ['cat in/*', { 'in/a': '' }, []],
      ['ls in', { 'in/a/x': '', 'in/a/y': '' }, ['']],
      ['cd in/a', { 'in/a/x': '', 'in/a/y': '' }, []],
    ])('says whether `%s` has touched its own %j', async (script, files, expected) => {
      const layers = [shared, writeLayer(folder, files, { isOwn: true })];
      expect((await checked({ run: script, process: { layers } })).of('untouched')).toEqual(expected);
    });

    it.each([
      ['wc -c', '', ['']],
      ['read line; cat /dev/stdin', '', ['']],
      ['bash -c "test -t 0; ls"', '', []],
      ['cat', 'sent', []],
    ])('says whether `%s` has read an input that was not sent', async (script, input, expected) => {
      for (const inputType of ['file', 'pipe']) {
        const { of, result } = await checked({ run: script, input: input || undefined }, { hasUnsentInput: true, inputType });
        expect([of('input'), result.ok]).toEqual([expected, true]);
      }
    });

    it.each([
      ['-c /dev/stdin', {}, 0],
      ['-f /dev/stdin', {}, 3],
      ['-f /dev/stdin', { inputType: 'file' }, 0],
      ['-p /dev/stdin', { inputType: 'pipe' }, 0],
      ['-p /dev/stdin', { inputType: 'pipe' }, 1_000_001],
    ])('passes `test %s` with %j and an input of %d bytes', async (condition, view, size) => {
      const { result } = await checked({ run: `test ${condition} && test $(wc -c) = ${size}`, input: 'x'.repeat(size) || undefined }, view);
      expect(result).toMatchObject({ ok: true });
    });

    const POLLS_FOR_KEYS = 'import select; assert not any(select.select([0], [], [], 0.1)[0] for _ in range(12))';
    const READS_IN_BACKGROUND =
      'import os, threading; threading.Thread(target=os.read, args=(0, 1), daemon=True).start(); threading.Event().wait(1.2)';
    const READS_BESIDE_THREAD =
      'import sys, threading; threading.Thread(target=threading.Event().wait, daemon=True).start(); sys.stdin.read()';
    it.each([
      ['test -t 0 && test -c /dev/stdin', []],
      [`python3 -c '${POLLS_FOR_KEYS}'`, []],
      [`python3 -c '${READS_IN_BACKGROUND}'`, []],
      ['cat | wc; read line; test -z "$line"', ['']],
      ['exec 3< /dev/tty; test -t 3', []],
      ['! setsid -w sh -c "exec < /dev/tty"', []],
      [`perl -e '$SIG{ALRM} = sub { exit }; alarm 2; <STDIN>'`, []],
      [`python3 -c 'import os, signal; signal.signal(14, lambda *_: os._exit(0)); signal.setitimer(0, 1.6); input()'`, []],
      [`perl -e 'alarm 60; alarm 0; <STDIN>'`, ['']],
      ['bash -c "read -n 1"', ['']],
      ['bash -c "trap true EXIT; read line < /dev/tty; true"', ['']],
      [`python3 -c 'import select, sys; select.select([0], [], []); sys.stdin.read()'`, ['']],
      [`python3 -c '${READS_BESIDE_THREAD}'`, ['']],
    ])('gets a terminal, and says whether `%s` has waited for it', async (script, expected) => {
      const { of, result } = await checked({ run: script }, { inputType: 'terminal' });
      expect([of('terminal'), result.ok]).toEqual([expected, true]);
    });

    it('logs all that it writes to /dev/tty', async () => {
      const { result, stderr } = await checked({ run: 'seq 20000 > /dev/tty' }, { hasTerminal: true });
      expect([result.ok, stderr.endsWith('\n19999\n20000\n')]).toEqual([true, true]);
    });

    it.each([
      ['echo progress > /dev/tty && test $(cat) = sent', []],
      ['read line; read answer < /dev/tty; test $line = sent', ['']],
    ])('has /dev/tty beside a piped input, and says whether `%s` has waited for it', async (script, expected) => {
      const { of, result } = await checked({ run: script, input: 'sent\n' }, { inputType: 'pipe', hasTerminal: true });
      expect([of('terminal'), result.ok]).toEqual([expected, true]);
    });

    it.each([
      ['/home/ada/study/in', 'data', '/home/ada/study/data/own'],
      ['/home/ada/study/in', '../raw', '/home/ada/raw/own'],
      ['/home/ada/study/in/own', '/mnt/share/first', '/mnt/share/first'],
      ['/home/ada/study/in', '/scratch/ada', '/gpfs/scratch/ada/own'],
      ['/home/ada/study/in', '/var/lib/lab', '/var/lib/lab/own'],
      ['/home/ada/study/in', '/usr/share/lab', undefined],
      ['/home/ada/study/in', '..', undefined],
    ])('has its file behind the link %s to %s, or says that it has a copy', async (link, target, expected) => {
      const layers = [shared, writeLayer(folder, { 'in/own': 'text' }, { isOwn: true })];
      const links = [
        [link, target],
        ['/scratch', '/gpfs/scratch'],
      ];
      const real = isOwn ? undefined : expected;
      const script =
        real === undefined ? 'test ! -L in -a ! -L in/own' : `test $(realpath in/own) = ${real} -a $(readlink ${link}) = ${target}`;
      const { of, result } = await checked({ run: `${script} && grep -q text in/own`, process: { layers, links } });
      expect([result.ok, of('incomplete'), of('untouched')]).toEqual([true, real === undefined ? ['link'] : [], []]);
    });

    it('reports what is certain while it runs', async () => {
      const layers = [shared, writeLayer(folder, { own: '' }, { isOwn: true })];
      const stop = new AbortController();
      const reported = Promise.withResolvers<WatchRecord>();
      const recordSoFar = (record: WatchRecord): void => void (JSON.stringify(record).includes('gone') && reported.resolve(record));
      const finished = run({
        run: 'cat gone; sleep 100',
        signal: stop.signal,
        process: { layers, env: captureVariable(USER), record: () => undefined, recordSoFar },
      });
      const { observations } = await reported.promise;
      stop.abort();
      await finished;
      expect(observations.map(([each]) => each)).not.toContain('untouched');
    });

    if (isOwn) {
      it.runIf(LANDLOCK_ABI > 0)('reports a read that Landlock has denied, and what is beside its project', async () => {
        const { of } = await checked({ run: `test -f ${import.meta.filename} && cat ${import.meta.filename} ../beside; true` });
        expect(of('missing').sort()).toEqual(['../beside', import.meta.filename]);
      });
      return;
    }

    it('also reports a failed lookup through /work under that name', async () => {
      const { observations } = await checked({ run: 'cat /work/main.py /work/gone; true' });
      expect(
        observations
          .filter(([each]) => each === 'missing')
          .map(([, subject]) => subject)
          .sort(),
      ).toEqual([`${USER.workdir}/gone`, '/work/gone']);
    });

    it('reports the connections that the sandbox has prevented', async () => {
      const script = `import contextlib, socket
def connect(family, address, kind=socket.SOCK_STREAM):
    socket.socket(family, kind).connect_ex(address)
def serve(family, address):
    server = socket.socket(family); server.bind(address); server.listen(); return server
for address in ('192.0.2.1', 443), ('127.0.0.1', 5432), ('127.0.0.1', 8000): connect(socket.AF_INET, address)
connect(socket.AF_INET, ('192.0.2.2', 80), socket.SOCK_DGRAM)
for path in '/run/db/socket', '/dev/log', '/tmp/own': connect(socket.AF_UNIX, path)
servers = serve(socket.AF_INET, ('', 8000)), serve(socket.AF_INET, ('', 0)), serve(socket.AF_UNIX, '/tmp/own')
connect(socket.AF_INET, ('127.0.0.1', servers[1].getsockname()[1]))
socket.getfqdn(); socket.getaddrinfo('localhost', 80); socket.getnameinfo(('192.0.2.3', 80), 0)
with contextlib.suppress(OSError): socket.getaddrinfo(socket.gethostname(), 80, socket.AF_INET6)
for host in 'one.test', 'two.test':
    try: socket.getaddrinfo(host, 80)
    except socket.gaierror as error: print(error.errno == socket.EAI_NONAME)`;
      const { of, output } = await checked({ run: python(script) });
      expect(of('connection').sort()).toEqual(['/run/db/socket', '127.0.0.1:5432', '192.0.2.1:443', 'one.test', 'two.test']);
      expect(output).toBe('True\nTrue\n');
    });
  });
