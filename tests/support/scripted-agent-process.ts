import { createTokenBatcher } from '#agent/inference/token-batcher.ts';
import { TokenOutlet } from '#agent/models/token-outlet.ts';
import { realHost } from '#runtime/host.ts';

import { startScriptedAgent } from './scripted-agent.ts';

/**
 * A device for benchmarks. It emits the requested number of tokens at once, through the same batching as a real engine, or one every
 * `top_k` milliseconds. Arguments: the grid's URL, an enrolment token, the model's name and the number of concurrent generations. It prints
 * its device id.
 */

const [, , url = '', token = '', model = 'fake', sequences = '4096'] = process.argv;
const host = realHost();
const agent = await startScriptedAgent({
  url,
  token,
  name: `engine of ${model}`,
  model,
  sequences: Number(sequences),
  contextSize: 1_000_000,
  remembers: false,
  script(asked) {
    if (asked.message.type !== 'generate') return asked.end({ outcome: 'failed', code: 'UNSUPPORTED' });
    const { maxTokens, topK: everyMs = 0 } = asked.message.sampling;
    if (everyMs === 0) {
      const { generation } = asked.message;
      const outlet = new TokenOutlet({
        generation,
        host,
        send(message, taken) {
          asked.tokens(message.tokens.map(() => 'word '));
          taken();
        },
        credit: () => {},
      });
      const batcher = createTokenBatcher(host, ({ from, ids, text }) => outlet.add(from, ids, text));
      for (let n = 0; n < maxTokens; n++) batcher.add(n, 'word ');
      batcher.flush();
      outlet.flush();
      return asked.end();
    }
    let sent = 0;
    const timer = setInterval(() => {
      if (asked.cancelled) return clearInterval(timer);
      asked.tokens(['word ']);
      sent += 1;
      if (sent < maxTokens) return undefined;
      clearInterval(timer);
      return asked.end();
    }, everyMs);
  },
});
process.stdout.write(`${agent.device}\n`);
process.once('disconnect', () => process.exit(0));
