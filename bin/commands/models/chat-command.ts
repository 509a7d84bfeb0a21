import { type Command, Option } from 'commander';

import { printJson } from '#bin/terminal/print.ts';
import { createReplyPrinter } from '#bin/terminal/reply-printer.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import { GridError } from '#runtime/errors.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';
import type { ChatRequest } from '#sdk/client/stream-chat.ts';

import { askModel } from './chat/ask-model.ts';
import { CHAT_SETTINGS } from './chat/chat-settings.ts';
import { Conversation } from './chat/conversation.ts';
import { interactiveChat } from './chat/interactive-chat.ts';
import { readPipedInput } from './chat/piped-input.ts';
import { withGrid } from '../jobs/job-commands.ts';
import { clientOf, type GridOptions } from '../settings.ts';
import { untilStopped } from '../until-stopped.ts';

interface ChatOptions extends GridOptions {
  readonly system?: string;
  readonly stop?: readonly string[];
}

export function chatCommand(program: Command): void {
  const command = withGrid(program.command('chat'))
    .description('chat with a model; with a prompt or piped input, print one reply')
    .argument('<model>', 'name of the model')
    .argument('[prompt...]', 'the message; piped input is appended to it')
    .option('--system <text>', 'system prompt')
    .option('--stop <text>', 'end a reply before this text (repeatable)', (text: string, all?: string[]) => [...(all ?? []), text]);
  const flags = CHAT_SETTINGS.map(({ name, description, field, parse }) => {
    const option = new Option(`--${name} <value>`, description).argParser((text) => parse(text, `--${name}`));
    command.addOption(option);
    return { field, attribute: option.attributeName() };
  });
  command.action(async (model: string, words: string[], options: ChatOptions) => {
    const fields = Object.fromEntries(flags.map(({ field, attribute }): [string, unknown] => [field, command.getOptionValue(attribute)]));
    await chat(new Conversation(model, options.system, { ...fields, stop: options.stop }), words, options);
  });
}

async function chat(conversation: Conversation, words: readonly string[], options: ChatOptions): Promise<void> {
  const client = clientOf(options);
  if (words.length === 0 && process.stdin.isTTY && options.json !== true) return interactiveChat(client, conversation);
  const parts = [words.join(' '), await readPipedInput(words.length > 0)].filter((part) => part.trim() !== '');
  if (parts.length === 0)
    throw new GridError('BAD_REQUEST', 'the prompt is empty', { fix: 'give it after the model’s name, or on standard input' });
  return replyOnce(client, conversation.request(parts.join('\n\n')), options.json === true);
}

async function replyOnce(client: GridClient, request: ChatRequest, asJson: boolean): Promise<void> {
  const controller = new AbortController();
  void untilStopped().stopped.then((name) => controller.abort(new Refusal(name, `interrupted by ${name}`)));
  // A reader such as `head` has closed the pipe, so the generation can stop.
  const readerLeft = new Error('standard output is closed');
  process.stdout.once('error', () => controller.abort(readerLeft));
  try {
    const reply = await askModel(client, request, asJson ? null : createReplyPrinter(), controller.signal);
    if (asJson) printJson(reply);
  } catch (error) {
    if (error !== readerLeft) throw error;
  }
}
