# Zensical's settings. The build adds `nav`.
site_name: kraft-node
site_description: A Kafka-compatible cluster in Python
docs_dir: sources
site_dir: site
extra_css: [manual.css]
theme:
  logo: icon.svg  # copied from the console
  favicon: icon.svg
  font: false  # the reader's own fonts, in place of Google's
  features: [content.code.copy, navigation.footer, navigation.path]
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default, primary: custom, accent: custom}
    - {media: "(prefers-color-scheme: dark)", scheme: slate, primary: custom, accent: custom}
# Only what GitHub renders too.
markdown_extensions:
  - tables
  - toc:
      permalink: true
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}  # the anchors of GitHub
  - pymdownx.highlight: {pygments_lang_class: true}
  - pymdownx.superfences
  - pymdownx.quotes: {callouts: true}  # GitHub's alerts, such as `> [!WARNING]`
