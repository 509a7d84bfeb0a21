import { parseArgs } from 'node:util';

import { connectionOf } from '#sdk/client/credentials.ts';

import { createProgram } from './program.ts';
import { runCli } from './terminal/run-cli.ts';

/** Runs this process's command line, from the sources or from their bundle. The commands are listed in `program.ts`. */
export async function runProgram(): Promise<void> {
  const program = await createProgram(process.argv[2]);
  await runCli(() => program.parseAsync(process.argv));
}

/** Whether a client command needs what only Node 24 has: an HTTP proxy, or the certificate authorities of the operating system. */
export function needsNewerNode(args: string[]): boolean {
  if (Number.parseInt(process.versions.node, 10) >= 24) return false;
  if (['http_proxy', 'https_proxy', 'HTTP_PROXY', 'HTTPS_PROXY'].some((name) => process.env[name])) return true;
  const text = { type: 'string' } as const;
  try {
    const { values } = parseArgs({ args, options: { url: text, key: text, pin: text }, strict: false });
    const { url, pin } = connectionOf(values as Record<string, string>);
    return pin === undefined && url.includes('https:');
  } catch {
    // The command reports a bad address or credentials file itself.
    return true;
  }
}
