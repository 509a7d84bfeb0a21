import { once } from 'node:events';
import { readFile, writeFile } from 'node:fs/promises';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import { choosePort } from '#runtime/database/embedded/free-port.ts';
import { realHost } from '#runtime/host.ts';
import { expectRight } from '#tests/faults/evidence.ts';
import { startTestGrid, untilPresent } from '#tests/faults/grid-under-test.ts';
import { startDaemon } from '#tests/support/daemon.ts';
import { paintAlone, submitPicture } from '#tests/support/fault-job.ts';
import { serveFile } from '#tests/support/file-server.ts';
import { startGarage } from '#tests/support/garage-server.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

/** 127.0.0.1 is never proxied, so another loopback address stands for the outside. The proxy connects from a third. */
const OUTSIDE = '127.0.0.2';
const PROXY_SOURCE = '127.0.0.3';
/** Tiles that are too large to travel inside messages. */
const PICTURE = { side: 128, tile: 64, samples: 2 };

async function startTinyproxy(): Promise<Record<string, string>> {
  const port = await choosePort(realHost(), null);
  const config = path.join(await temporaryFolder('tinyproxy'), 'tinyproxy.conf');
  await writeFile(config, `Port ${port}\nListen 127.0.0.1\nBind ${PROXY_SOURCE}\nBasicAuth ann secret\nTimeout 600\nLogLevel Warning\n`);
  const daemon = await startDaemon(['tinyproxy', '-d', '-c', config], port);
  onTestFinished(() => daemon.end());
  return { http_proxy: `http://ann:secret@127.0.0.1:${port}`, https_proxy: '', HTTPS_PROXY: '', no_proxy: '', NO_PROXY: '' };
}

/** An outside address of a server, as behind a firewall: it drops and counts every connection that does not come from the proxy. */
async function behindFirewall(target: string): Promise<{ url: string; direct: () => number; open: () => void }> {
  const sockets = new Set<Socket>();
  let [direct, isOpen] = [0, false];
  const server = createServer((near) => {
    if (near.remoteAddress !== PROXY_SOURCE && !isOpen) return void ((direct += 1), near.destroy());
    const far = connect(Number(new URL(target).port), '127.0.0.1');
    for (const socket of [near, far]) sockets.add(socket.on('error', () => void (near.destroy(), far.destroy())));
    near.pipe(far).pipe(near);
  }).listen(0, OUTSIDE);
  await once(server, 'listening');
  onTestFinished(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  return {
    url: `${new URL(target).protocol}//${OUTSIDE}:${(server.address() as AddressInfo).port}`,
    direct: () => direct,
    open: () => void (isOpen = true),
  };
}

it.for(['off', 'auto'])(
  'with --tls %s, coordinator, agent and CLI reach S3, a model hub and the grid through the proxy alone',
  async (tls) => {
    const proxied = await startTinyproxy();
    const garage = await startGarage();
    onTestFinished(() => garage.end());
    const { endpoint, bucket, region, accessKeyId, secretAccessKey } = garage.settings;
    const s3 = await behindFirewall(endpoint);
    const environment = {
      S3_ENDPOINT: s3.url,
      S3_BUCKET: bucket,
      S3_REGION: region,
      S3_ACCESS_KEY_ID: accessKeyId,
      S3_SECRET_ACCESS_KEY: secretAccessKey,
    };
    const grid = await startTestGrid({ environment: { ...environment, ...proxied, CORPGRID_TLS: tls } });
    const gateway = await behindFirewall(grid.url);
    const cli = (args: string[], more = {}): ReturnType<typeof runCorpgrid> =>
      runCorpgrid(args, { CORPGRID_URL: gateway.url, CORPGRID_KEY: grid.adminKey, CORPGRID_PIN: grid.pin ?? '', ...proxied, ...more });
    const agents = [];
    for (const name of ['a', 'b']) agents.push(await grid.startAgent(name, { url: gateway.url, environment: proxied }));
    await untilPresent(grid, agents.map(({ device }) => device)); // prettier-ignore

    const file = path.join(grid.folder, 'tiny.gguf');
    writeTinyLlama(file);
    const origin = await serveFile(await readFile(file));
    onTestFinished(() => origin.close());
    const hub = await behindFirewall(origin.url);
    expect(await cli(['models', 'pull', `${hub.url}/remote.gguf`])).toMatchObject({
      code: 0,
      stderr: expect.not.stringContaining('corpgrid:'),
    });
    writeTinyLlama(file, { contextLength: 512 });
    expect(await cli(['models', 'pull', file, '--name', 'local'])).toMatchObject({
      code: 0,
      stderr: expect.not.stringContaining('corpgrid:'),
    });
    expect(await cli(['submit', path.join(import.meta.dirname, '../../../examples/word-count/job.yaml')])).toMatchObject({
      code: 0,
      stderr: expect.not.stringContaining('corpgrid:'),
    });
    expect([s3, gateway, hub].map(({ direct }) => direct())).toEqual([0, 0, 0]);

    expect(await cli(['devices'], { NO_PROXY: OUTSIDE })).toMatchObject({ code: 3 });
    expect(gateway.direct()).toBeGreaterThan(0);

    // This process has no proxy. The agents still upload their outputs through theirs.
    s3.open();
    await expectRight(grid, await submitPicture(grid.client, PICTURE), await paintAlone(PICTURE));
  },
);
