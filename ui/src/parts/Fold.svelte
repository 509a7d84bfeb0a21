<script lang="ts">
  import { type Snippet, untrack } from 'svelte';

  /** Fields or facts that most users do not need, behind a heading. `open` is only the initial state. */
  const props: { title: string; hint?: string; open?: boolean; children: Snippet } = $props();
  let isOpen = $state(untrack(() => props.open ?? false));
</script>

<details bind:open={isOpen}>
  <summary><b>{props.title}</b>{#if props.hint}<span class="footnote">{props.hint}</span>{/if}</summary>
  <div class="stack">{@render props.children()}</div>
</details>

<style>
  details {
    border-top: 1px solid var(--line);
  }
  summary {
    padding-top: var(--sp-3);
  }
  summary::marker {
    color: var(--ink-3);
  }
  b {
    margin-left: var(--sp-1);
    font-weight: 560;
  }
  span {
    margin-left: var(--sp-3);
  }
  div {
    padding-top: var(--sp-3);
  }
</style>
