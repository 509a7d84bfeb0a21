import { createInterface } from 'node:readline';
import { Writable } from 'node:stream';

/** Reads one line of standard input. A terminal shows the prompt and does not echo the line. */
export async function readHiddenLine(prompt: string): Promise<string> {
  const terminal = process.stdin.isTTY;
  const lines = createInterface({ input: process.stdin, output: new Writable({ write: (_chunk, _encoding, done) => done() }), terminal });
  if (terminal) process.stderr.write(prompt);
  const line = await new Promise<string | null>((resolve) => {
    lines
      .once('line', resolve)
      .once('close', () => resolve(''))
      .once('SIGINT', () => resolve(null));
  });
  lines.close();
  if (terminal) process.stderr.write('\n');
  if (line === null) process.kill(process.pid, 'SIGINT');
  return line ?? '';
}
