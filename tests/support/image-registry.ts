import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { gzipSync } from 'node:zlib';

import { sha256Hex } from '#runtime/identity/digest.ts';

import { shellImageFiles } from './environment-jobs.ts';
import { tarOf } from './environments.ts';

/** A server of fixed resources on loopback, and those of a registry with one small image. */

export interface Resource {
  readonly type: string;
  readonly bytes: Buffer;
  readonly headers?: Readonly<Record<string, string>>;
  /** The header that a request must have. */
  readonly authorization?: string | undefined;
}

export interface Source extends AsyncDisposable {
  readonly url: URL;
  /** The path of each GET that it has answered with a resource. */
  readonly served: string[];
}

/** Serves the resources by their paths. */
export async function serve(resources: ReadonlyMap<string, Resource>): Promise<Source> {
  const served: string[] = [];
  const server = createServer(({ method, url = '', headers: given }, response) => {
    const { type, bytes, headers, authorization } = resources.get(url) ?? {};
    if (bytes === undefined) return void response.writeHead(404).end();
    if (authorization !== given.authorization) return void response.writeHead(401).end();
    if (method === 'GET') served.push(url);
    response.writeHead(200, { ...headers, 'content-type': type, 'content-length': bytes.length }).end(bytes);
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  return {
    served,
    url: new URL(`http://127.0.0.1:${(server.address() as AddressInfo).port}`),
    [Symbol.asyncDispose]: () => server[Symbol.asyncDispose](),
  };
}

/** The resources of an OCI registry whose image `shell:latest` has this machine's shell. */
export function shellRegistry(): Map<string, Resource> {
  const json = (value: object): Buffer => Buffer.from(JSON.stringify(value));
  const digestOf = (bytes: Buffer): string => `sha256:${sha256Hex(bytes)}`;
  const resources = new Map<string, Resource>([['/v2/', { type: 'application/json', bytes: json({}) }]]);
  function blob(type: string, bytes: Buffer): object {
    resources.set(`/v2/shell/blobs/${digestOf(bytes)}`, { type, bytes });
    return { mediaType: type, digest: digestOf(bytes), size: bytes.length };
  }

  const layer = tarOf(Object.entries(shellImageFiles()).map(([path, text]) => ({ path, text, mode: 0o755 })));
  const architecture = process.arch === 'arm64' ? 'arm64' : 'amd64';
  const config = json({ os: 'linux', architecture, rootfs: { type: 'layers', diff_ids: [digestOf(layer)] } });
  const type = 'application/vnd.oci.image.manifest.v1+json';
  const bytes = json({
    schemaVersion: 2,
    mediaType: type,
    config: blob('application/vnd.oci.image.config.v1+json', config),
    layers: [blob('application/vnd.oci.image.layer.v1.tar+gzip', gzipSync(layer))],
  });
  const manifest = { type, bytes, headers: { 'docker-content-digest': digestOf(bytes) } };
  for (const name of ['latest', digestOf(bytes)]) resources.set(`/v2/shell/manifests/${name}`, manifest);
  return resources;
}
