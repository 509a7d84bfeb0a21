import { readFileSync } from 'node:fs';
import path from 'node:path';

export interface MethodSection {
  /** Markdown, from the section's heading to the next one. */
  readonly text: string;
  /** The benchmark that the section describes, if its heading is a name in backticks. */
  readonly bench: string | undefined;
}

export function readMethods(): MethodSection[] {
  const sections = readFileSync(path.join(import.meta.dirname, 'methods.md'), 'utf8').split(/^(?=#+ )/m);
  return sections.map((text) => ({ text: text.trim(), bench: /^### `(.+)`/.exec(text)?.[1] }));
}
