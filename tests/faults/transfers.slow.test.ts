import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { readFile, writeFile } from 'node:fs/promises';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import { MIB } from '#contract/primitives.ts';
import { startGrid } from '#tests/support/grid.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const SIZE = 48 * MIB;

/** One direction of a relay. It holds back the connection that takes its total past half of the file, once. */
class Direction {
  bytes = 0;
  readonly #halfway = Promise.withResolvers<void>();
  readonly halfway = this.#halfway.promise;

  forward(from: Socket, to: Socket): void {
    from.on('data', (chunk: Buffer) => {
      const isHalfway = this.bytes < SIZE / 2 && this.bytes + chunk.length >= SIZE / 2;
      this.bytes += chunk.length;
      if (isHalfway) {
        from.pause();
        this.#halfway.resolve();
      } else if (!to.write(chunk)) {
        from.pause();
        to.once('drain', () => from.resume());
      }
    });
    from.on('error', () => to.destroy()).on('end', () => to.end());
  }
}

/** A TCP relay to the coordinator, which lets the test act in the middle of a transfer. */
async function relayTo(url: string) {
  const [up, down] = [new Direction(), new Direction()];
  const sockets = new Set<Socket>();
  const server = createServer((near) => {
    const far = connect(Number(new URL(url).port), '127.0.0.1');
    sockets.add(near).add(far);
    up.forward(near, far);
    down.forward(far, near);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const cut = (): void => sockets.forEach((socket) => socket.destroy());
  onTestFinished(() => {
    server.close();
    cut();
  });
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, up, down, cut };
}

it('a file arrives whole when the coordinator is killed during each of its four transfers', { timeout: 280_000 }, async () => {
  const grid = await startGrid();
  onTestFinished(() => grid.end());
  const [cli, agent] = [await relayTo(grid.url), await relayTo(grid.url)];
  await grid.startAgent('relayed', { url: agent.url });
  const cwd = await temporaryFolder('transfers');
  const bytes = randomBytes(SIZE);
  await writeFile(path.join(cwd, 'large.bin'), bytes);

  const args = ['run', '--no-workdir', '--each', 'large.bin', '--output', 'copy.bin', '--', 'cp', '{file}', 'copy.bin'];
  const running = runCorpgrid(args, { CORPGRID_URL: cli.url, CORPGRID_KEY: grid.adminKey }, cwd);
  for (const transfer of [cli.up, agent.down, agent.up, cli.down]) {
    expect(await Promise.race([transfer.halfway, running]), 'the command still runs').toBeUndefined();
    await grid.coordinator.kill();
    for (const relay of [cli, agent]) relay.cut();
    await grid.restartCoordinator();
  }

  expect(await running).toMatchObject({ code: 0 });
  expect((await readFile(path.join(cwd, 'results', 'copy.bin'))).equals(bytes)).toBe(true);
  expect(await grid.client.jobs()).toMatchObject([{ state: 'done' }]);
  // A download that started again would have one and a half times the size, and so has an upload.
  expect(cli.down.bytes / SIZE, 'the download of the CLI').toBeLessThan(1.25);
  expect(agent.down.bytes / SIZE, 'the download of the agent').toBeLessThan(1.25);
  expect(Math.max(cli.up.bytes, agent.up.bytes) / SIZE).toBeLessThan(1.75);
});
