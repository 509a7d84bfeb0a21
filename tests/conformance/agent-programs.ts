import { once } from 'node:events';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import path from 'node:path';

import { onTestFinished } from 'vitest';

/** What the real coding agents need to run against a grid, and against nothing else. */

const page = readFileSync(path.join(import.meta.dirname, '../../docs/models/clients.md'), 'utf8');

/** Writes the files of a section of the page into a home folder. The last path before a code block names its file. */
export function writeSettings(heading: string, home: string, url: string): void {
  const section = page.split(/^## /m).find((text) => text.startsWith(`${heading}\n`)) ?? '';
  for (const [, name = '', text = ''] of section.matchAll(/`~\/([^`]+)`[^~]*?```\w+\n([^]*?)```/g)) {
    const file = path.join(home, name);
    mkdirSync(path.dirname(file), { recursive: true });
    writeFileSync(file, text.replaceAll('http://127.0.0.1:7070', url));
  }
}

/** A proxy that forwards nothing, so that a program can reach only the grid. */
export async function closedProxy(): Promise<{ url: string; asked: string[] }> {
  const asked: string[] = [];
  const server = createServer((request, response) => {
    asked.push(request.url ?? '');
    response.writeHead(403).end();
  });
  server.on('connect', (request, socket) => {
    asked.push(request.url ?? '');
    socket.destroy();
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, asked };
}

/** Keep each program from telemetry, update checks, model lists and downloads. They do not change its requests to the model. */
export const CODEX_OFFLINE = [
  'check_for_update_on_startup=false',
  'analytics.enabled=false',
  'feedback.enabled=false',
  'features.plugins=false',
  'features.apps=false',
];
