import { hash } from 'node:crypto';
import { once } from 'node:events';
import { readFile, writeFile } from 'node:fs/promises';
import type { IncomingMessage } from 'node:http';
import path from 'node:path';

/**
 * The least that a client or an agent does for a shard: it reads, hashes and uploads a file, and downloads, hashes and writes one. It
 * prints the CPU time that this took.
 */

const CONNECTIONS = 8;

const [url = '', folder = '', results = '', ...names] = process.argv.slice(2);
const { request } = url.startsWith('https:') ? process.getBuiltinModule('node:https') : process.getBuiltinModule('node:http');

async function send(method: string, name: string, body?: Buffer): Promise<Buffer> {
  const [response] = (await once(request(`${url}/${name}`, { method }).end(body), 'response')) as [IncomingMessage];
  const chunks: Buffer[] = [];
  await once(
    response.on('data', (chunk: Buffer) => chunks.push(chunk)),
    'end',
  );
  return Buffer.concat(chunks);
}

const queue = names.values();
const before = process.cpuUsage();
await Promise.all(
  Array.from({ length: CONNECTIONS }, async () => {
    for (const name of queue) {
      const sent = await readFile(path.join(folder, name));
      const sha256 = hash('sha256', sent);
      await send('PUT', '', sent);
      const received = await send('GET', sha256);
      if (hash('sha256', received) !== sha256) throw new Error(`the bare server returned wrong bytes for ${name}`);
      await writeFile(path.join(results, name), received);
    }
  }),
);
const { user, system } = process.cpuUsage(before);
process.stdout.write(String((user + system) / 1_000));
