import { subtle } from 'node:crypto';
import { open, readFile } from 'node:fs/promises';
import http, { type IncomingMessage, type RequestListener } from 'node:http';
import https from 'node:https';
import type { AddressInfo } from 'node:net';

/** The least that a durable store does: it hashes each upload on the thread pool, appends it to the file of its argument, and flushes. */

const [path = '', certFile, keyFile] = process.argv.slice(2);
const file = await open(path, 'wx+');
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

const answer: RequestListener = (request, response) =>
  void (request.method === 'PUT' ? put : get)(request).then((body) => response.end(body));
const server =
  certFile && keyFile
    ? https.createServer({ cert: await readFile(certFile), key: await readFile(keyFile) }, answer)
    : http.createServer(answer);
server.listen(0, '127.0.0.1', () => process.send?.((server.address() as AddressInfo).port));
process.once('disconnect', () => process.exit(0));
