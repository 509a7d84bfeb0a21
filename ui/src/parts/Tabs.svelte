<script lang="ts" generics="T extends string">
  import type { Snippet } from 'svelte';

  /** A tab list and the panel of the selected tab. The arrow keys, Home and End select a tab. */
  interface Props {
    label: string;
    tabs: readonly { readonly value: T; readonly text: string }[];
    selected: T;
    onselect: (value: T) => void;
    children: Snippet;
  }
  const { label, tabs, selected, onselect, children }: Props = $props();
  const id = $props.id();

  function onkeydown(event: KeyboardEvent): void {
    const index = tabs.findIndex(({ value }) => value === selected);
    const targets: Record<string, number> = { ArrowLeft: index - 1, ArrowRight: (index + 1) % tabs.length, Home: 0, End: -1 };
    const target = targets[event.key];
    const next = target === undefined || event.altKey || event.metaKey ? undefined : tabs.at(target);
    if (next === undefined) return;
    event.preventDefault();
    onselect(next.value);
    document.getElementById(`${id}-${next.value}`)?.focus();
  }
</script>

<div class="stack">
  <div class="flow" role="tablist" aria-label={label}>
    {#each tabs as { value, text } (value)}
      <button type="button" role="tab" id="{id}-{value}" aria-selected={value === selected} aria-controls={id} tabindex={value === selected ? 0 : -1} onclick={() => onselect(value)} {onkeydown}>{text}</button>
    {/each}
  </div>
  <div class="stack" role="tabpanel" {id} aria-labelledby="{id}-{selected}">{@render children()}</div>
</div>

<style>
  .stack {
    gap: var(--sp-4);
    align-content: start;
  }
  [role='tablist'] {
    gap: 0 var(--sp-4);
    border-bottom: 1px solid var(--line);
  }
  button {
    height: 34px;
    margin-bottom: -1px;
    padding: 0;
    color: var(--ink-2);
    border-bottom: 2px solid transparent;
    white-space: nowrap;
  }
  button:hover {
    color: var(--ink);
  }
  [aria-selected='true'] {
    color: var(--ink);
    border-color: var(--verdigris);
  }
</style>
