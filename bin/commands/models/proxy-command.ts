import type { Command } from 'commander';

import { allowedOrigin } from '#bin/proxy/local-callers.ts';
import { note, print, printError, printJson } from '#bin/terminal/print.ts';
import { GridError } from '#runtime/errors.ts';
import { connectionOf } from '#sdk/client/credentials.ts';

import { withGrid } from '../jobs/job-commands.ts';
import { clientOf, type GridOptions, parseWhole } from '../settings.ts';
import { untilStopped } from '../until-stopped.ts';

const OLLAMA_PORT = 11_434;

interface ProxyOptions extends GridOptions {
  readonly port: number;
  readonly allowOrigin?: readonly string[];
}

export function proxyCommand(program: Command): void {
  withGrid(program.command('proxy'))
    .description('serve the grid’s models on this machine without a key, through the APIs of Ollama, OpenAI and Anthropic')
    .option('--port <port>', 'port on 127.0.0.1; 0 chooses a free one', (text) => parseWhole(text, '--port', 0, 65_535), OLLAMA_PORT)
    .option(
      '--allow-origin <origin...>',
      'origins of browser applications that may use the proxy, such as app://obsidian.md',
      (text: string, all?: string[]) => [...(all ?? []), allowedOrigin(text)],
    )
    .action(runProxy);
}

/** A grid that is down is only noted, because a service starts before the network does. @throws GridError if the login is missing or refused */
export async function checkLogin(options: GridOptions): Promise<void> {
  await clientOf(options)
    .whoami()
    .catch((error: unknown) => {
      if (!(error instanceof GridError) || error.code !== 'UNREACHABLE') throw error;
      note(`${error.message}; the proxy tries again with each request`);
    });
}

async function runProxy(options: ProxyOptions): Promise<void> {
  await checkLogin(options);
  const [{ startModelProxy }, { GridUpstream }] = await Promise.all([
    import('#bin/proxy/model-proxy.ts'),
    import('#bin/proxy/grid-upstream.ts'),
  ]);
  // After a logout the default is the next stored login, whose grid must not get the prompts.
  const { url } = connectionOf(options);
  const { stopped } = untilStopped();
  const proxy = await startModelProxy({
    port: options.port,
    grid: new GridUpstream(() => connectionOf({ ...options, url })),
    origins: options.allowOrigin ?? [],
    onError(error, requestId) {
      note(`request ${requestId} failed`);
      printError(error);
    },
  });
  if (options.json === true) printJson({ url: proxy.url });
  else print(`serving the models of ${url} at ${proxy.url}`);
  await stopped;
  await proxy.close();
}
