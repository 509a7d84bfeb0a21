import { onOneLine } from './print.ts';

export function canAsk(): boolean {
  return process.stdin.isTTY && process.stderr.isTTY;
}

/** Asks a question on the terminal. An empty answer means `byDefault`. Null after Ctrl-C or Ctrl-D. */
export async function confirm(question: string, byDefault = false, input: NodeJS.ReadableStream = process.stdin): Promise<boolean | null> {
  const { createInterface } = await import('node:readline/promises');
  const terminal = createInterface({ input, output: process.stderr });
  const answer = await terminal.question(onOneLine(`${question} ${byDefault ? '[Y/n]' : '[y/N]'} `)).catch(() => null);
  terminal.close();
  if (answer === null) return null;
  return answer.trim() === '' ? byDefault : /^y(es)?$/i.test(answer.trim());
}
