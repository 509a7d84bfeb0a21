import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { statSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import { commandDriver, processesWith, sandbox, uniqueSeconds } from '#tests/support/command-driver.ts';
import { writeLayer } from '#tests/support/run-command.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

const limits = { memoryMiB: 2048, timeoutSeconds: 170 };

describe.runIf(sandbox.takesPrograms)('everyday programs run unchanged', { timeout: 180_000 }, () => {
  const { folder, run, outputOf, reasonOf } = commandDriver();

  it('make with gcc', async () => {
    const project = writeLayer(folder, {
      Makefile: 'sum: main.o add.o\n\t$(CC) -o $@ $^\n',
      'main.c': '#include <stdio.h>\nint add(int, int);\nint main(void) { printf("%d\\n", add(40, 2)); }\n',
      'add.c': 'int add(int a, int b) { return a + b; }\n',
    });
    expect(await outputOf({ run: 'make -s -j2 && ./sum && make -q', limits, process: { layers: [project] } })).toBe('42\n');
  });

  it('Python with a helper module, multiprocessing and subprocess', async () => {
    const main = `import getpass, multiprocessing as mp, socket, subprocess, helper
if __name__ == "__main__":
    for method in ("fork", "spawn", "forkserver"):
        with mp.get_context(method).Pool(3) as pool: print(sum(pool.map(helper.square, range(10))))
    with mp.Manager() as manager: print(manager.list([1])[0])
    subprocess.run(["echo", getpass.getuser(), socket.gethostbyname("localhost")], start_new_session=True)
`;
    const project = writeLayer(folder, { 'main.py': main, 'helper.py': 'def square(n): return n * n\n' });
    const finished = await run({ run: ['python3', 'main.py'], limits, process: { layers: [project] } });
    expect(finished).toMatchObject({ output: '285\n285\n285\n1\njob 127.0.0.1\n', stderr: '' });
  });

  it('Python that starts programs while it holds most of its memory', async () => {
    const script = 'import subprocess\nheld = bytearray(180 << 20)\nfor n in range(300): subprocess.run("true")\nprint("done")';
    expect(await outputOf({ run: ['python3', '-c', script] })).toBe('done\n');
  });

  it('Python that exceeds its limits is told which one', async () => {
    expect(await reasonOf({ module: '#!/usr/bin/python3\nb = bytearray(400 << 20)\nprint(len(b))' })).toContain('memory limit of 256 MiB');
    const threads = 'import threading, time\nfor n in range(40): threading.Thread(target=time.sleep, args=(50,), daemon=True).start()';
    expect(await reasonOf({ run: ['python3', '-c', threads], limits: { processes: 16 } })).toContain('--processes or limits.processes');
  });

  it('ffmpeg', async () => {
    const script = `ffmpeg -v error -f lavfi -i testsrc=duration=1:size=640x480:rate=10 clip.mov && mkdir small &&
      ffmpeg -v error -i clip.mov -vf scale=320:-2 small/clip.mp4 &&
      ffprobe -v error -show_entries stream=codec_name,width,height,nb_frames -of csv=p=0 small/clip.mp4`;
    expect(await outputOf({ run: script, limits })).toBe('h264,320,240,10\n');
  });

  it('ImageMagick', async () => {
    const script =
      '/usr/bin/convert -size 200x100 gradient: a.png && mogrify -resize 50% -format jpg a.png && identify -format "%m %wx%h" a.jpg';
    expect(await run({ run: script, limits })).toMatchObject({ output: 'JPEG 100x50', stderr: '' });
  });

  it('a program that writes a file as large as its memory limit of 2 GiB', async () => {
    const outputPath = path.join(folder, 'size');
    const collect = async ({ workdir }: { workdir: string }): Promise<null> => {
      writeFileSync(outputPath, '');
      expect(statSync(path.join(workdir, 'large')).size).toBe(2 ** 31);
      return null;
    };
    const { result } = await run({ run: 'dd if=/dev/zero of=large bs=1M count=2048', limits, outputPath, process: { collect } });
    expect(result).toMatchObject({ ok: true });
    expect(result.peakMemoryBytes).toBeLessThan(64 * 2 ** 20);
  });

  it('and end with an agent that is killed while they are suspended', async () => {
    const seconds = uniqueSeconds();
    const support = (name: string): string => JSON.stringify(path.resolve(import.meta.dirname, '../../../../..', name));
    const script = `
      const { sandbox } = await (await import(${support('agent/sandbox/find-sandbox.ts')})).findSandbox();
      const { realHost } = await import(${support('runtime/host.ts')});
      const { createProcessDriver } = await import(${support('agent/drivers/process/process-driver.ts')});
      const { runCommand } = await import(${support('tests/support/run-command.ts')});
      const folder = (await import('node:fs')).mkdtempSync(process.env.FOLDER + '/killed-');
      const started = (running) => process.once('SIGUSR2', () => { running.pause(); console.log('paused'); });
      const command = { run: '(setsid sleep $N &); sleep $N', process: { env: { N: process.env.N } }, started };
      await runCommand(createProcessDriver({ host: realHost(), sandbox, gpus: null, trialFolder: folder }), folder, command);`;
    const env = { ...process.env, FOLDER: folder, N: seconds };
    const agent = spawn(process.execPath, ['--no-warnings', '--input-type=module', '-e', script], {
      env,
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    try {
      await waitUntil('both run', () => processesWith(seconds).length === 2);
      agent.kill('SIGUSR2');
      await once(agent.stdout, 'data');
    } finally {
      agent.kill('SIGKILL');
    }
    await waitUntil('none is left', () => processesWith(seconds).length === 0);
  });
});
