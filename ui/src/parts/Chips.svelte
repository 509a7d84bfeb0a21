<script lang="ts" generics="T extends string">
  import type { CellKind } from '../charts/cell-kinds.ts';
  import Cell from './Cell.svelte';

  /** Filter chips. They are links, because each choice has its own URL. */
  interface Props {
    label: string;
    chips: readonly { value: T; text: string; count: number | null; kind?: CellKind }[];
    chosen: T;
    /** The counts are lower bounds. */
    atLeast?: boolean;
    href: (value: T) => string;
  }
  const { label, chips, chosen, atLeast = false, href }: Props = $props();
</script>

<nav aria-label={label}>
  {#each chips as chip (chip.value)}
    <a class="beside caption" href={href(chip.value)} aria-current={chip.value === chosen ? 'true' : undefined}>{#if chip.kind}<Cell kind={chip.kind} />{/if}{chip.text}{#if chip.count !== null}<b>{chip.count.toLocaleString('en')}{atLeast ? '+' : ''}</b>{/if}</a>
  {/each}
</nav>

<style>
  nav {
    display: inline-flex;
    flex-wrap: wrap;
    max-width: 100%;
    gap: 2px;
    padding: 2px;
    border: 1px solid var(--line);
    border-radius: var(--r-2);
  }
  a {
    gap: 6px;
    white-space: nowrap;
    outline-offset: -1px;
    padding: 2px 10px;
    border-radius: var(--r-1);
    text-decoration: none;
  }
  a:hover {
    color: var(--ink);
  }
  b {
    font-weight: 520;
    color: var(--ink-3);
  }
  [aria-current] {
    background: var(--over);
    color: var(--ink);
    box-shadow: 0 0 0 1px var(--line-strong);
  }
  [aria-current] b {
    color: var(--ink-2);
  }
</style>
