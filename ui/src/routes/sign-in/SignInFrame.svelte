<script lang="ts">
  import type { Snippet } from 'svelte';

  import Logo from '../../app/Logo.svelte';
  import ThemeButton from '../../app/ThemeButton.svelte';

  /** The layout of the pages that need no session. */
  const { title, children }: { title: string; children: Snippet } = $props();
</script>

<svelte:head><title>{title} · CorpGrid</title></svelte:head>

<div class="theme"><ThemeButton /></div>
<main>
  <p class="brand beside"><Logo /><b>CorpGrid</b></p>
  <h1>{title}</h1>
  {@render children()}
</main>

<style>
  .theme {
    position: absolute;
    top: 9px;
    right: var(--sp-4);
  }
  main {
    display: grid;
    gap: var(--sp-4);
    width: min(420px, 100%);
    margin: 0 auto;
    padding: max(72px, 16vh) var(--sp-4) var(--sp-6);
  }
  .brand {
    gap: 10px;
    font-size: var(--fs-3);
    margin-bottom: var(--sp-5);
  }
  .brand b {
    font-stretch: 112%;
    font-weight: 640;
  }
</style>
