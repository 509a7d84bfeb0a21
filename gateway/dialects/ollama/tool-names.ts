import { MAX_TOOL_NAME } from '#contract/inference/generation.ts';
import { ToolName } from '#gateway/inference/request/schema-parts.ts';

/**
 * Ollama takes any name for a tool, but the grid's grammars for tool calls take only plain ones. A tool such as `mcp:get weather` gets a
 * plain name for the model, and its own again in the reply.
 *
 * @returns the replacement for each name that is not plain
 */
export function plainToolNames(names: readonly string[]): Map<string, string> {
  const taken = new Set(names);
  const renamed = new Map<string, string>();
  for (const name of new Set(names)) {
    if (ToolName.safeParse(name).success) continue;
    const stem = name.replaceAll(/[^\w.-]+/g, '_').slice(0, MAX_TOOL_NAME - 20) || '_';
    let plain = stem;
    let number = taken.size;
    while (taken.has(plain)) plain = `${stem}_${number++}`;
    taken.add(plain);
    renamed.set(name, plain);
  }
  return renamed;
}
