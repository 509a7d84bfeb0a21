<script lang="ts">
  import type { Snippet } from 'svelte';

  import type { Identity } from '#contract/api/access.ts';

  import type { Source } from '../live/source.ts';
  import { reactive } from '../live/reactive.svelte.ts';
  import Command from './Command.svelte';
  import { exportLine } from './grid-address.ts';

  /** The empty state of a list: what it will show, and the commands that create the first entry. */
  interface Props {
    title: string;
    commands: readonly string[];
    /** For commands that need the user's key. It is copied but not shown. */
    session?: { readonly key: string; readonly identity: Source<Identity | null> };
    children: Snippet;
  }
  const { title, commands, session, children }: Props = $props();

  const identity = $derived(session && reactive(session.identity));
  const all = $derived(session === undefined || commands.length === 0 ? commands : [exportLine(location.origin, session.key, identity?.current?.pin), ...commands]);
</script>

<div class="empty">
  <svg width="126" height="62" viewBox="0 0 94 46" aria-hidden="true">
    {#each Array.from({ length: 32 }, (_, i) => i) as i (i)}
      <rect x={(i % 8) * 12 + 0.5} y={Math.floor(i / 8) * 12 + 0.5} width="9" height="9" fill={i === 0 ? 'var(--verdigris)' : i === 1 ? 'var(--cobalt)' : 'none'} stroke={i < 2 ? 'none' : 'var(--line)'} />
    {/each}
  </svg>
  <h2>{title}</h2>
  <p class="secondary">{@render children()}</p>
  <ol>
    {#each all as command (command)}<li><Command text={command} secret={session?.key} /></li>{/each}
  </ol>
</div>

<style>
  .empty {
    display: grid;
    gap: var(--sp-3);
    justify-items: start;
    padding: var(--sp-4) 0;
    max-width: 640px;
  }
  h2 {
    font-size: var(--fs-3);
    margin-top: var(--sp-2);
  }
  ol {
    display: grid;
    gap: var(--sp-2);
    width: 100%;
    margin-top: var(--sp-1);
  }
</style>
