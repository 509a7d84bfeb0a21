<script lang="ts">
  import type { Snippet } from 'svelte';

  /** A section of a page, with a heading, a hint and controls. */
  interface Props {
    title: string;
    hint?: string;
    controls?: Snippet;
    children: Snippet;
  }
  const { title, hint, controls, children }: Props = $props();
  const id = $props.id();
</script>

<section aria-labelledby={id}>
  <header class="flow">
    <h2 {id}>{title}</h2>
    {#if hint}<p class="footnote">{hint}</p>{/if}
    {#if controls}<div>{@render controls()}</div>{/if}
  </header>
  {@render children()}
</section>

<style>
  section {
    border-top: 1px solid var(--line-strong);
    min-width: 0;
  }
  header {
    align-items: center;
    gap: 2px var(--sp-4);
    min-height: 48px;
    padding: var(--sp-2) 0;
  }
  div {
    max-width: 100%;
    margin-left: auto;
  }
</style>
