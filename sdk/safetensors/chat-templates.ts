import { z } from 'zod';

import { readJson, readText } from './model-folder.ts';

const Templates = z.object({
  chat_template: z.union([z.string(), z.array(z.object({ name: z.string(), template: z.string() }))]).nullish(),
});

/** The GGUF entries of the default chat template and the one for tools, from wherever a version of Transformers has saved them. */
export async function readChatTemplates(folder: string): Promise<Record<string, string>> {
  const inJson =
    (await readJson(folder, 'chat_template.json', Templates))?.chat_template ??
    (await readJson(folder, 'tokenizer_config.json', Templates))?.chat_template ??
    [];
  const named = typeof inJson === 'string' ? [{ name: 'default', template: inJson }] : inJson;
  const read = async (name: string, file: string): Promise<string | undefined> =>
    // Jinja reads every line ending as \n, and Git for Windows checks files out with \r\n.
    ((await readText(folder, file)) ?? named.find((entry) => entry.name === name)?.template)?.replaceAll(/\r\n?/g, '\n');
  const forTools = await read('tool_use', 'additional_chat_templates/tool_use.jinja');
  const usual = (await read('default', 'chat_template.jinja')) ?? forTools;
  return { ...(usual && { 'tokenizer.chat_template': usual }), ...(forTools && { 'tokenizer.chat_template.tool_use': forTools }) };
}
