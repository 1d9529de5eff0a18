"""Work in the background of an application: scheduled methods and supervised tasks."""
