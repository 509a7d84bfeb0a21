import { setVariable, toolsNamed, works } from '../../scripts/testing/find-tools.ts';
import type { Findings } from '../benchmark.ts';

/** Finds these rows of scripts/tools.ts as the tests do. Undefined if all of them work. */
export function absentTools(...names: string[]): Findings['absent'] | undefined {
  const tools = toolsNamed(names);
  for (const tool of tools) setVariable(tool);
  const absent = tools.filter((tool) => !works(tool)).map(({ name }) => [name, `install it with: npm run tools -- ${name}`] as const);
  return absent.length === 0 ? undefined : Object.fromEntries(absent);
}
