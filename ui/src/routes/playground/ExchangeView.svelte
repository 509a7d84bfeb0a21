<script lang="ts">
  import { useSession } from '../../app/context.ts';
  import type { CellKind } from '../../charts/cell-kinds.ts';
  import { Action } from '../../parts/action.svelte.ts';
  import Cell from '../../parts/Cell.svelte';
  import CopyButton from '../../parts/CopyButton.svelte';
  import { counted, duration } from '../../parts/format.ts';
  import Problem from '../../parts/Problem.svelte';
  import { saveJson } from '../../parts/save-file.ts';
  import DeviceLink from '../models/DeviceLink.svelte';
  import { speedText } from '../models/model-state.ts';
  import type { Exchange, Reply } from './conversation.ts';
  import Markdown from './Markdown.svelte';

  /** A prompt and its reply. */
  interface Props {
    exchange: Exchange;
    isMarkdown: boolean;
    phase: 'streaming' | 'verifying' | 'ended';
    /** What a reply without a first token waits for, if the key may know that. */
    wait: string | undefined;
    onverify: (completion: string) => void;
  }
  const { exchange, isMarkdown, phase, wait, onverify }: Props = $props();
  const { http } = useSession();
  const download = new Action();
  const reply = $derived(exchange.reply);

  const ENDS: Readonly<Record<Reply['end'], string>> = {
    complete: '',
    length: 'The reply reached the token limit or the end of the context.',
    stopped: 'Stopped.',
    failed: 'The reply is incomplete.',
  };
  const RECEIPTS: Readonly<Record<NonNullable<Reply['receipt']>['state'], readonly [CellKind, string]>> = {
    verified: ['agreed', 'Receipt verified'],
    partial: ['voting', 'Signatures verified'],
    invalid: ['failed', 'Receipt not valid'],
    none: ['blocked', 'No receipt'],
  };

  async function save(completion: string): Promise<void> {
    saveJson(`receipt-${completion}.json`, await http.completionReceipt(completion));
  }
</script>

<div class="exchange stack">
  <p class="prompt" data-verbatim><span class="hidden">You: </span>{exchange.prompt}</p>
  {#if reply.reasoning}
    <details class="secondary">
      <summary>{phase === 'streaming' && reply.content === '' ? 'Reasoning …' : 'Reasoning'}</summary>
      <p class="text" data-verbatim>{reply.reasoning}</p>
    </details>
  {/if}
  {#if reply.content}
    <div class="reply" data-verbatim>{#if isMarkdown}<Markdown text={reply.content} />{:else}<p class="text">{reply.content}</p>{/if}</div>
  {/if}
  {#if phase === 'streaming'}
    <p class="facts flow footnote"><span><Cell kind="running" /> {reply.firstTokenMs === null ? `${wait ?? 'Waiting for the model. The first request loads it, which can take minutes'}…` : 'Generating…'}</span></p>
  {:else}
    {const { completion, receipt } = $derived(reply)}
    {#if ENDS[reply.end]}<p class="end secondary">{ENDS[reply.end]}</p>{/if}
    <p class="facts flow footnote">
      <span>{reply.model}{#if reply.device}&nbsp;on <DeviceLink device={reply.device} />{/if}</span>
      {#if reply.tokens !== null}<span>{counted(reply.tokens, 'token')}</span>{/if}
      {#if reply.tokensPerSecond !== null}<span>{speedText(reply.tokensPerSecond)} tokens/s</span>{/if}
      {#if reply.firstTokenMs !== null}<span>first token after {duration(reply.firstTokenMs)}</span>{/if}
      {#if phase === 'verifying'}
        <span>Verifying the receipt</span>
      {:else if receipt !== null}
        {const [kind, text] = $derived(RECEIPTS[receipt.state])}
        <span class={receipt.state}><Cell {kind} /> {text}{receipt.cause && `: ${receipt.cause}`}</span>
        {#if completion !== null && receipt.state !== 'none'}<button type="button" onclick={() => download.run(() => save(completion))}>Save receipt</button>{/if}
      {:else if completion !== null && (reply.end === 'complete' || reply.end === 'length')}
        <button type="button" onclick={() => onverify(completion)}>Verify receipt</button>
      {/if}
      <CopyButton text={reply.content} what="this reply" />
    </p>
    {#if download.problem}<Problem problem={download.problem} title="The receipt could not be saved." />{/if}
  {/if}
</div>

<style>
  .exchange {
    gap: var(--sp-2);
  }
  .prompt {
    position: relative;
    justify-self: end;
    max-width: 85%;
    margin-bottom: var(--sp-2);
    padding: var(--sp-2) var(--sp-4);
    font-size: var(--fs-3);
    background: var(--verdigris-wash);
    border-radius: 16px 16px var(--r-2);
  }
  .prompt,
  .text {
    white-space: pre-wrap;
  }
  .reply {
    font-size: var(--fs-3);
    line-height: 1.6;
  }
  summary {
    width: max-content;
    padding: 3px 0;
    font-size: var(--fs-1);
  }
  .facts {
    gap: var(--sp-1) var(--sp-4);
    align-items: center;
  }
  .facts :global(svg) {
    margin-right: 3px;
  }
  .facts > button {
    min-height: 24px;
    padding: 0;
    color: var(--ink-2);
  }
  .facts > button:hover {
    color: var(--ink);
  }
  .verified {
    color: var(--verdigris);
  }
  .invalid {
    color: var(--signal);
  }
</style>
