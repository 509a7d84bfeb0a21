import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer, request as httpRequest } from 'node:http';
import type { AddressInfo } from 'node:net';
import path from 'node:path';

import { freePort } from '#agent/inference/llama-server/free-port.ts';
import { startDaemon } from '#tests/support/daemon.ts';

/** Debian's `docker-registry` on loopback, with a login. A proxy in front of it can hold back downloads. */

export const LOGIN = Buffer.from('builder:the-registrys-password').toString('base64');
const HTPASSWD = 'builder:$2b$04$abcdefghijklmnopqrstuuCe..ZOUhPTBQCbOKTCvcfpbTfYmdDJW';
const INDEX = 'application/vnd.oci.image.index.v1+json';

interface Descriptor {
  readonly mediaType: string;
  readonly digest: string;
  readonly size: number;
}

export type DockerRegistry = Awaited<ReturnType<typeof startDockerRegistry>>;

export async function startDockerRegistry(folder: string) {
  const port = await freePort();
  const [settings, logins] = [path.join(folder, 'registry.yml'), path.join(folder, 'htpasswd')];
  const storage = { filesystem: { rootdirectory: path.join(folder, 'storage') } };
  const auth = { htpasswd: { realm: 'test', path: logins } };
  writeFileSync(logins, HTPASSWD);
  writeFileSync(settings, JSON.stringify({ version: 0.1, log: { level: 'error' }, storage, auth, http: { addr: `127.0.0.1:${port}` } }));
  const daemon = await startDaemon([process.env['CORPGRID_DOCKER_REGISTRY'] ?? 'docker-registry', 'serve', settings], port);

  let gate: { readonly reach: () => void; readonly opened: Promise<void> } | undefined;
  const proxy = createServer((request, response) => {
    const { method, url = '', headers } = request;
    const held = url.includes('/blobs/') ? gate : undefined;
    held?.reach();
    void Promise.resolve(held?.opened).then(() =>
      httpRequest({ host: '127.0.0.1', port, method, path: url, headers, agent: false }, (reply) =>
        reply.pipe(response.writeHead(reply.statusCode ?? 502, reply.headers)),
      )
        .on('error', () => response.destroy())
        .end(),
    );
  }).listen(0, '127.0.0.1');
  await once(proxy, 'listening');

  async function send(method: string, location: string, body?: Buffer, type = 'application/octet-stream'): Promise<Response> {
    const headers = { authorization: `Basic ${LOGIN}`, 'content-type': type };
    const response = await fetch(new URL(location, `http://127.0.0.1:${port}`), { method, headers, ...(body && { body }) });
    if (!response.ok) throw new Error(`${method} ${location}: ${await response.text()}`);
    return response;
  }

  return {
    host: `127.0.0.1:${(proxy.address() as AddressInfo).port}`,
    /** Pushes the first image of an OCI layout as `NAME:TAG`, and as `NAME:index` within an index. Returns its digest. */
    async push(layout: string, name: string, tag: string): Promise<string> {
      const blob = ({ digest }: Descriptor): Buffer => readFileSync(path.join(layout, 'blobs', digest.replace(':', '/')));
      const [image] = (JSON.parse(readFileSync(path.join(layout, 'index.json'), 'utf8')) as { manifests: [Descriptor] }).manifests;
      const { config, layers } = JSON.parse(blob(image).toString()) as { config: Descriptor; layers: Descriptor[] };
      for (const each of [config, ...layers]) {
        const { headers } = await send('POST', `/v2/${name}/blobs/uploads/`);
        await send('PUT', `${headers.get('location')}&digest=${each.digest}`, blob(each));
      }
      await send('PUT', `/v2/${name}/manifests/${tag}`, blob(image), image.mediaType);
      const { os, architecture } = JSON.parse(blob(config).toString()) as Record<string, string>;
      const index = { schemaVersion: 2, mediaType: INDEX, manifests: [{ ...image, platform: { os, architecture } }] };
      await send('PUT', `/v2/${name}/manifests/index`, Buffer.from(JSON.stringify(index)), INDEX);
      return image.digest;
    },
    /** Downloads of blobs wait until `release`. `reached` resolves with the first of them. */
    hold(): { readonly reached: Promise<void>; release(): void } {
      const [reached, opened] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
      gate = { reach: reached.resolve, opened: opened.promise };
      return { reached: reached.promise, release: opened.resolve };
    },
    async end(): Promise<void> {
      proxy.close().closeAllConnections();
      await daemon.end();
    },
  };
}
