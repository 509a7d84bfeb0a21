import { subtle } from 'node:crypto';
import { open } from 'node:fs/promises';
import { createServer, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';

/** The least that a durable store does: it hashes each upload on the thread pool, appends it to the file of its argument, and flushes. */

const file = await open(process.argv[2] ?? '', 'wx+');
const stored = new Map<string, { readonly position: number; readonly size: number }>();
let end = 0;

async function put(request: IncomingMessage): Promise<string> {
  const chunks: Buffer[] = [];
  await new Promise((resolve) => request.on('data', (chunk: Buffer) => chunks.push(chunk)).on('end', resolve));
  const bytes = Buffer.concat(chunks);
  const name = `/${Buffer.from(await subtle.digest('SHA-256', bytes)).toString('hex')}`;
  const position = end;
  end += bytes.length;
  await file.write(bytes, 0, bytes.length, position);
  await file.datasync();
  stored.set(name, { position, size: bytes.length });
  return name;
}

async function get({ url = '' }: IncomingMessage): Promise<Buffer> {
  const object = stored.get(url);
  if (object === undefined) throw new Error(`${url} was not uploaded`);
  return (await file.read(Buffer.allocUnsafe(object.size), 0, object.size, object.position)).buffer;
}

const server = createServer((request, response) => void (request.method === 'PUT' ? put : get)(request).then((body) => response.end(body)));
server.listen(0, '127.0.0.1', () => process.send?.((server.address() as AddressInfo).port));
process.once('disconnect', () => process.exit(0));
