export default {
  build: {
    outDir: "../target/web",
    emptyOutDir: true,
    chunkSizeWarningLimit: 1000,
    // React libraries begin with "use client", which means nothing without server components.
    rolldownOptions: { checks: { moduleLevelDirective: false } },
  },
};
