import { onOneLine } from './print.ts';

export function canAsk(): boolean {
  return process.stdin.isTTY && process.stderr.isTTY;
}

/** Asks a question on the terminal. An empty answer means `byDefault`; if that is null, only yes or no counts. Null after Ctrl-C or Ctrl-D. */
export async function confirm(
  question: string,
  byDefault: boolean | null = false,
  input: NodeJS.ReadableStream = process.stdin,
): Promise<boolean | null> {
  const { createInterface } = await import('node:readline/promises');
  const terminal = createInterface({ input, output: process.stderr });
  const choices = `[${byDefault === true ? 'Y' : 'y'}/${byDefault === false ? 'N' : 'n'}]`;
  const answer = (await terminal.question(onOneLine(`${question} ${choices} `)).catch(() => null))?.trim();
  terminal.close();
  if (answer === undefined) return null;
  if (byDefault === null && !/^(y(es)?|no?)$/i.test(answer)) return confirm(question, null, input);
  return answer === '' ? byDefault : /^y(es)?$/i.test(answer);
}
