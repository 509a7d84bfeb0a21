import { createInterface } from 'node:readline';

import { EXIT, note, printError } from '#bin/terminal/print.ts';
import { createReplyPrinter } from '#bin/terminal/reply-printer.ts';
import { Refusal } from '#runtime/actor/errors.ts';
import { GridError } from '#runtime/errors.ts';
import type { GridClient } from '#sdk/client/grid-client.ts';

import { askModel } from './ask-model.ts';
import { CHAT_SETTINGS } from './chat-settings.ts';
import type { Conversation } from './conversation.ts';

const PROMPT = '>>> ';
const CONTINUATION_PROMPT = '... ';
/** Opens and closes a message of several lines. */
const BLOCK_QUOTES = '"""';
/** A path such as `/etc/hosts` is not a command. */
const COMMAND = /^\/(?<name>[a-z?]+)(?:\s+(?<argument>.*))?$/s;

const HELP = `/clear            forget the conversation
/undo             remove the last message and its reply
/system [TEXT]    set or remove the system prompt
/set NAME [VALUE] set or reset ${CHAT_SETTINGS.map(({ name }) => name).join(', ')}
/model NAME       continue with another model
/exit             leave, as does Ctrl-D
${BLOCK_QUOTES}               begin and end a message of several lines
Ctrl-C stops a reply.`;

/** @throws GridError NOT_FOUND */
async function checkModel(client: GridClient, model: string): Promise<void> {
  if (model === '') throw new GridError('BAD_REQUEST', 'the name of the model is missing', { fix: '`corpgrid models` lists them' });
  await client.callableModel(model);
}

/** Returns what to tell the user. */
async function runSlashCommand(client: GridClient, conversation: Conversation, name: string, argument: string): Promise<string> {
  switch (name) {
    case 'help':
    case '?':
      return HELP;
    case 'clear':
      conversation.clear();
      return 'the conversation is cleared';
    case 'undo':
      return conversation.undo() ? 'the last message and its reply are removed' : 'the conversation is empty';
    case 'system':
      conversation.system = argument;
      return `the system prompt is ${argument === '' ? 'removed' : 'set'}`;
    case 'set': {
      const [setting = '', ...value] = argument.split(/\s+/);
      conversation.set(setting, value.join(' '));
      return `${setting} is ${value[0] ?? 'reset'}`;
    }
    case 'model':
      await checkModel(client, argument);
      conversation.model = argument;
      return `the model is ${argument}`;
    default:
      throw new GridError('BAD_REQUEST', `there is no command /${name}`, { fix: '/help lists them' });
  }
}

/** Sends a message and prints the reply. The part of a stopped reply that was shown stays in the history; a failed exchange does not. */
async function exchange(client: GridClient, conversation: Conversation, message: string, signal: AbortSignal): Promise<void> {
  const printer = createReplyPrinter();
  let content = '';
  const onContent = (text: string): void => {
    content += text;
    printer.onContent(text);
  };
  try {
    await askModel(client, conversation.request(message), { ...printer, onContent }, signal);
  } catch (error) {
    if (!signal.aborted) throw error;
    note('(stopped)');
  }
  conversation.record(message, content);
}

/** Chats on the terminal until the user leaves. Prompts and notes go to stderr, so stdout receives only the replies. */
export async function interactiveChat(client: GridClient, conversation: Conversation): Promise<void> {
  await checkModel(client, conversation.model);
  note(`Chat with ${conversation.model}. /help lists the commands, and Ctrl-D leaves.`);
  const terminal = createInterface({ input: process.stdin, output: process.stderr, historySize: 1_000 });
  let replying: AbortController | null = null;
  /** The lines of an open `"""` message. */
  let block: string[] | null = null;
  let isClosed = false;

  function prompt(): void {
    if (isClosed) return;
    terminal.setPrompt(block === null ? PROMPT : CONTINUATION_PROMPT);
    terminal.prompt(true);
  }

  function interrupt(): void {
    if (replying !== null) return replying.abort();
    if (terminal.line === '' && block === null) {
      process.exitCode = EXIT.interrupted;
      return terminal.close();
    }
    block = null;
    // Ctrl-E and Ctrl-U erase the typed line.
    terminal.write(null, { ctrl: true, name: 'e' });
    terminal.write(null, { ctrl: true, name: 'u' });
    prompt();
  }

  /** Returns the complete message, or null while a `"""` message is open. */
  function messageOf(line: string): string | null {
    if (block === null && !line.startsWith(BLOCK_QUOTES)) return line;
    const rest = block === null ? line.slice(BLOCK_QUOTES.length) : line;
    block = [...(block ?? []), rest];
    if (!rest.endsWith(BLOCK_QUOTES)) return null;
    const message = block.join('\n').slice(0, -BLOCK_QUOTES.length);
    block = null;
    return message.replaceAll(/^\n|\n$/g, '');
  }

  async function send(message: string | null): Promise<void> {
    if (message === null || message.trim() === '') return;
    replying = new AbortController();
    try {
      await exchange(client, conversation, message, replying.signal);
      note('');
    } finally {
      replying = null;
    }
  }

  terminal.on('SIGINT', interrupt).once('close', () => (isClosed = true));
  // Readline sees the key only if stderr is a terminal too.
  process.on('SIGINT', interrupt);
  try {
    prompt();
    for await (const line of terminal) {
      const { name, argument = '' } = (block === null ? COMMAND.exec(line.trim())?.groups : undefined) ?? {};
      if (name === 'exit' || name === 'quit' || name === 'bye') return;
      try {
        if (name === undefined) await send(messageOf(line));
        else note(await runSlashCommand(client, conversation, name, argument));
      } catch (error) {
        if (!Refusal.is(error)) throw error;
        printError(error);
      }
      prompt();
    }
    note('');
  } finally {
    process.off('SIGINT', interrupt);
    terminal.close();
  }
}
