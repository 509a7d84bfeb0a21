<script lang="ts">
  import { tick, untrack } from 'svelte';

  import { useSession } from '../../../app/context.ts';
  import { param } from '../../../app/query-params.ts';
  import { useQuery } from '../../../app/query.svelte.ts';
  import { isTransient, UNREACHABLE } from '../../../live/problem.ts';
  import Button from '../../../parts/Button.svelte';
  import Chips from '../../../parts/Chips.svelte';
  import FindField from '../../../parts/FindField.svelte';
  import { count, counted } from '../../../parts/format.ts';
  import Problem from '../../../parts/Problem.svelte';
  import { saveFile } from '../../../parts/save-file.ts';
  import { windowRows } from '../../../parts/window-rows.ts';
  import { followLogs, type LogView } from './follow-logs.ts';
  import { LogBuffer, searchPattern } from './log-buffer.ts';

  /** The live log of one shard or of all. Only the visible lines are in the DOM, and a search shows only the lines that match. */
  interface Props {
    job: string;
    shard: number;
    shards: number;
    isOpen: boolean;
    /** The program's last words according to the shard's failure, for a shard whose log was not kept. */
    lastWords: string;
  }
  const { job, shard, shards, isOpen, lastWords }: Props = $props();
  const { http, timing } = useSession();

  const ROW_PX = 18;
  const HEIGHT_PX = 22 * ROW_PX;
  const STREAMS = ['both', 'stdout', 'stderr'] as const;
  const query = useQuery({ logs: param.oneOf(['shard', 'all'], 'shard'), stream: param.oneOf(STREAMS, 'both'), find: param.text() });
  const { logs: scope, stream, find } = $derived(query.current);
  const followed = $derived(scope === 'all' ? null : shard);

  let view = $state.raw<LogView>({ buffer: new LogBuffer(), isLoading: true, problem: null });
  let scroller = $state<HTMLElement>();
  let scrolled = $state(0);
  /** Whether the view stays at the end as lines arrive. */
  let isAtEnd = $state(true);
  let marked = $state<number | null>(null);

  $effect(() => {
    const selection = { shard: followed, stream: stream === 'both' ? null : stream };
    return untrack(() => {
      isAtEnd = true;
      marked = null;
      return followLogs({ http, timing, job, ...selection, isOpen: () => isOpen, onView: (next) => (view = next) });
    });
  });

  const total = $derived(view.buffer.lines.length);
  const matches = $derived(find === '' ? null : view.buffer.search(find));
  const rowCount = $derived(matches?.length ?? total);
  const lastTop = $derived(Math.max(0, rowCount * ROW_PX - HEIGHT_PX));
  const range = $derived(windowRows({ count: rowCount, rowHeight: ROW_PX, scrolled: isAtEnd ? lastTop : Math.min(scrolled, lastTop), seen: HEIGHT_PX }));
  const rows = $derived.by(() => {
    const pattern = find === '' ? null : searchPattern(find);
    return Array.from({ length: range.to - range.from }, (_, n) => {
      const line = matches?.[range.from + n] ?? range.from + n;
      const text = view.buffer.lines[line] ?? '';
      // The odd parts are the matches.
      return { line, origin: view.buffer.origins[line], parts: pattern === null ? [text] : text.split(pattern) };
    });
  });

  $effect(() => {
    void rowCount;
    if (isAtEnd && scroller) scroller.scrollTop = scroller.scrollHeight;
  });

  function onscroll({ currentTarget: { scrollTop, scrollHeight, clientHeight } }: { currentTarget: HTMLElement }): void {
    scrolled = scrollTop;
    isAtEnd = scrollTop + clientHeight >= scrollHeight - ROW_PX;
  }

  async function showInContext(line: number): Promise<void> {
    isAtEnd = false;
    marked = line;
    scrolled = Math.max(0, line * ROW_PX - HEIGHT_PX / 2);
    const top = scrolled;
    query.set({ find: '' });
    await tick();
    scroller?.scrollTo({ top });
    scroller?.focus();
  }

  function save(): void {
    const { lines, origins } = view.buffer;
    const texts = followed === null ? lines.map((line, n) => `[${origins[n]?.shard}] ${line}`) : lines;
    saveFile(`log-${job.slice(0, 8)}${followed === null ? '' : `-${followed}`}.txt`, new Blob([texts.join('\n'), '\n'], { type: 'text/plain' }));
  }
</script>

<div class="stack">
  <div class="toolbar">
    {#if shards > 1}
      {const chips = $derived([{ value: 'shard', text: `Shard ${count(shard)}`, count: null }, { value: 'all', text: 'All shards', count: null }] as const)}
      <Chips label="Shards in the log" {chips} chosen={scope} href={(logs) => query.href({ logs })} />
    {/if}
    <Chips label="Streams in the log" chips={STREAMS.map((value) => ({ value, text: value === 'both' ? 'Both streams' : value, count: null }))} chosen={stream} href={(value) => query.href({ stream: value })} />
    <FindField label="Search the log" value={find} onfind={(text) => query.set({ find: text })} />
    <p class="quiet">{matches === null ? counted(total, 'line') : `${count(matches.length)} of ${counted(total, 'line')} match`}</p>
    <div class="end">
      {#if !isAtEnd}<Button onclick={() => (isAtEnd = true)}>{isOpen ? 'Follow' : 'Go to end'}</Button>{/if}
      <Button disabled={total === 0} onclick={save}>Save log</Button>
    </div>
  </div>
  {#if view.problem && view.problem.code !== UNREACHABLE.code}<Problem problem={view.problem} title="The log could not be read." again={isTransient(view.problem)} />{/if}
  {#if view.buffer.isFull}<p class="quiet">The viewer is full. Select one shard or stream, or use <code>corpgrid logs</code>.</p>{/if}
  <!-- svelte-ignore a11y_no_noninteractive_tabindex -- a scrolling region must be reachable by keyboard -->
  <div class="log mono well" role="region" aria-label="Log lines" tabindex="0" data-verbatim bind:this={scroller} {onscroll} style:max-height="{HEIGHT_PX}px" style:--digits={String(total).length}>
    {#if rowCount === 0}
      <p class="empty">{view.isLoading ? 'Loading the log…' : total > 0 ? 'No line matches.' : lastWords !== '' && stream === 'both' ? lastWords : isOpen ? 'Nothing has been written yet.' : 'Nothing was written.'}</p>
    {/if}
    <div style:padding-top="{range.above}px" style:height="{rowCount * ROW_PX}px">
      {#each rows as { line, origin, parts } (line)}
        <p class={[origin?.stream, { marked: line === marked }]}>{#if matches === null}<span class="number">{line + 1}</span>{:else}<button type="button" class="number" aria-label="Show line {line + 1} in context" onclick={() => showInContext(line)}>{line + 1}</button>{/if}{#if followed === null}<span class="shard">{`[${origin?.shard}] `}</span>{/if}<span>{#each parts as part, n}{#if n % 2 === 1}<mark>{part}</mark>{:else}{part}{/if}{/each}</span></p>
      {/each}
    </div>
  </div>
</div>

<style>
  .log {
    min-height: 56px;
    overflow: auto;
    overflow-anchor: none;
  }
  .log div p {
    width: max-content;
    min-width: 100%;
    height: 18px;
    padding-right: var(--sp-3);
    line-height: 18px;
    white-space: pre;
    border-left: 2px solid transparent;
  }
  .log div .stderr {
    border-left-color: var(--copper);
  }
  .note,
  .shard,
  .number,
  .empty {
    color: var(--ink-3);
  }
  .note {
    font-style: italic;
  }
  .empty {
    padding: var(--sp-4);
  }
  .number {
    display: inline-block;
    box-sizing: content-box;
    width: calc(var(--digits) * 1ch);
    padding: 0 var(--sp-3) 0 var(--sp-2);
    font: inherit;
    text-align: right;
    user-select: none;
  }
  button {
    text-decoration: underline;
  }
  .marked {
    background: var(--verdigris-wash);
  }
  mark {
    color: var(--bg);
    background: var(--amber);
  }
  :global([data-theme='light']) mark {
    color: var(--ink);
    background: color-mix(in oklab, var(--amber) 30%, var(--bg));
  }
</style>
